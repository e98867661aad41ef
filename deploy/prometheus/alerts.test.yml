# promtool test rules alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: programs that are down, not ready or stuck; a standby is none of these
    interval: 1m
    input_series:
      - {series: 'up{job="tapmesh", instance="down"}', values: 1 0x10}
      - {series: 'up{job="other", instance="other"}', values: 0x10}
      - {series: 'tapmesh_ready{job="tapmesh", instance="full"}', values: 0x10}
      - {series: 'tapmesh_ready{job="tapmesh", instance="standby"}', values: 0x10}
      - {series: 'tapmesh_settlement_active{job="tapmesh", instance="standby"}', values: 0x10}
      - {series: 'tapmesh_collector_success{job="tapmesh", instance="stuck", collector="ledger"}', values: 0x10}
    promql_expr_test:
      - {expr: &firing 'group by (alertname, instance, venue_id) (ALERTS{alertstate="firing"})', eval_time: 1m}
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="TapmeshTargetDown", instance="down"}', value: 1}
          - {labels: '{alertname="TapmeshNotReady", instance="full"}', value: 1}
          - {labels: '{alertname="TapmeshMetricsStale", instance="stuck"}', value: 1}

  - name: a backlog fires by its age and ends with it
    interval: 1m
    input_series:
      - {series: 'tapmesh_backlog_age_seconds{instance="gate", upstream="https://ledger:7443"}', values: 0 25 85 0}
    alert_rule_test:
      - {alertname: TapmeshBacklog, eval_time: 1m}
      - alertname: TapmeshBacklog
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, instance: gate, upstream: "https://ledger:7443"}
            exp_annotations:
              summary: "Entries on gate are waiting for https://ledger:7443"
              description: >-
                An entry has waited over 30 s. 'tapmesh status' on that device gives the last error. Sales continue,
                and nothing is lost. Raise the threshold for an intermittent uplink.
      - {alertname: TapmeshBacklog, eval_time: 3m}

  - name: a gateway without a ledger
    interval: 1m
    input_series:
      - {series: 'tapmesh_warnings{instance="gate", code="no_ledger"}', values: 1x3}
    alert_rule_test:
      - {alertname: TapmeshNoLedger, eval_time: 0m}
      - alertname: TapmeshNoLedger
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, instance: gate, code: no_ledger}
            exp_annotations:
              summary: "gate has found no ledger"
              description: >-
                Start the settlement service, or give its address with 'tapmesh venue edit --ledger'. Sales continue,
                and nothing is lost.

  - name: rejections, silence and fiscal delays
    interval: 1m
    input_series:
      - {series: 'tapmesh_dead_letters{instance="gate"}', values: 0 2x20}
      - {series: 'tapmesh_refused_logs{instance="gate"}', values: 0 1x20}
      - {series: 'tapmesh_backend_behind{instance="slow"}', values: 0 1x20}
      - {series: 'tapmesh_backend_deliverers{instance="after the event"}', values: 1 0x20}
      - {series: 'tapmesh_settlement_contact_age_seconds{instance="ledger", device="dead"}', values: 0+60x20}
      - {series: 'tapmesh_settlement_contact_age_seconds{instance="last year", device="old"}', values: 9000+60x20}
      - {series: 'tapmesh_database_replicas{instance="ledger"}', values: 1 0x20}
      - {series: 'tapmesh_database_replicas{instance="single server"}', values: 0x20}
      - {series: 'tapmesh_fiscal_waiting_age_seconds{instance="agent"}', values: 1700+60x20}
      - {series: 'tapmesh_fiscal_rejected_sales{instance="agent"}', values: 0 1x20}
      - {series: 'tapmesh_undeclared_sale_age_seconds{instance="bar"}', values: 71900+60x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 0m}
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="TapmeshDeadLetters", instance="gate"}', value: 1}
          - {labels: '{alertname="TapmeshBackendBehind", instance="slow"}', value: 1}
          - {labels: '{alertname="TapmeshRefusedLogs", instance="gate"}', value: 1}
          - {labels: '{alertname="TapmeshGatewaySilent", instance="ledger"}', value: 1}
          - {labels: '{alertname="TapmeshDatabaseReplicaLost", instance="ledger"}', value: 1}
          - {labels: '{alertname="TapmeshFiscalBacklog", instance="agent"}', value: 1}
          - {labels: '{alertname="TapmeshFiscalRejections", instance="agent"}', value: 1}
          - {labels: '{alertname="TapmeshFiscalDeadline", instance="bar"}', value: 1}

  - name: a fiscal standby is fine while another agent is active
    interval: 1m
    input_series:
      - {series: 'tapmesh_info{job="tapmesh", instance="a", venue_id="v"}', values: 1x20}
      - {series: 'tapmesh_info{job="tapmesh", instance="b", venue_id="v"}', values: 1x20}
      - {series: 'tapmesh_fiscal_active{job="tapmesh", instance="a"}', values: 1x10 0x10}
      - {series: 'tapmesh_fiscal_active{job="tapmesh", instance="b"}', values: 0x20}
      - {series: 'tapmesh_ready{job="tapmesh", instance="b"}', values: 0x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m}
      - expr: *firing
        eval_time: 18m
        exp_samples: [{labels: '{alertname="TapmeshNoActiveFiscalAgent", venue_id="v"}', value: 1}]

  - name: a new double spend fires once per venue for half an hour; old ones and restarts do not
    interval: 1m
    input_series:
      - {series: 'tapmesh_info{job="tapmesh", instance="a", venue_id="v"}', values: 1x120}
      - {series: 'tapmesh_info{job="tapmesh", instance="b", venue_id="v"}', values: 1x120}
      - {series: 'tapmesh_double_spends{job="tapmesh", instance="a"}', values: 3x10 4x50 stale _x10 4x50}
      - {series: 'tapmesh_double_spends{job="tapmesh", instance="b"}', values: 3x120}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m}
      - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="TapmeshDoubleSpend", venue_id="v"}', value: 1}]}
      - {expr: *firing, eval_time: 45m}
      - {expr: *firing, eval_time: 80m}

  - name: slow taps need a share and a number
    interval: 1m
    input_series:
      - {series: 'tapmesh_tap_duration_seconds_count{instance="slow", result="approved"}', values: 0+10x20}
      - {series: 'tapmesh_tap_duration_seconds_bucket{instance="slow", result="approved", le="0.2"}', values: 0+9x20}
      - {series: 'tapmesh_tap_duration_seconds_count{instance="busy", result="approved"}', values: 0+50x20}
      - {series: 'tapmesh_tap_duration_seconds_bucket{instance="busy", result="approved", le="0.2"}', values: 0+49x20}
      - {series: 'tapmesh_tap_duration_seconds_count{instance="quiet", result="approved"}', values: 0x5 1x15}
      - {series: 'tapmesh_tap_duration_seconds_bucket{instance="quiet", result="approved", le="0.2"}', values: 0x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 14m, exp_samples: [{labels: '{alertname="TapmeshSlowTaps", instance="slow"}', value: 1}]}

  - name: isolated readers, but not couriers, stalls or readers with an uplink
    interval: 1m
    input_series:
      - {series: 'tapmesh_peers{job="tapmesh", instance="alone"}', values: 0x20}
      - {series: 'tapmesh_unreplicated_age_seconds{job="tapmesh", instance="alone"}', values: 600+60x20}
      - {series: 'tapmesh_unreplicated_age_seconds{job="tapmesh", instance="stall"}', values: 600+60x20}
      - {series: 'tapmesh_peers{job="tapmesh", instance="courier"}', values: 0x20}
      - {series: 'tapmesh_info{job="tapmesh", instance="courier", program="courier"}', values: 1x20}
      - {series: 'tapmesh_peers{job="tapmesh", instance="uplink"}', values: 0x20}
      - {series: 'tapmesh_info{job="tapmesh", instance="uplink", program="reader"}', values: 1x20}
      - {series: 'tapmesh_upstream_up{job="tapmesh", instance="uplink", kind="settlement"}', values: 1x20}
      - {series: 'tapmesh_replication_lag_entries{instance="spare", direction="inbound"}', values: 9000x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="TapmeshNoPeers", instance="alone"}', value: 1}
          - {labels: '{alertname="TapmeshUnreplicatedSales", instance="alone"}', value: 1}
          - {labels: '{alertname="TapmeshReplicationLag", instance="spare"}', value: 1}

  - name: a venue loses its active service, fails over, then loses the other; SQLite needs no standby
    interval: 1m
    input_series:
      - {series: 'up{job="tapmesh", instance="a"}', values: 1x9 0x120}
      - {series: 'up{job="tapmesh", instance="b"}', values: 1x19 0x110}
      - {series: 'tapmesh_info{job="tapmesh", instance="a", program="settlement", venue_id="v"}', values: 1x9 stale}
      - {series: 'tapmesh_info{job="tapmesh", instance="b", program="settlement", venue_id="v"}', values: 1x19 stale}
      - {series: 'tapmesh_settlement_active{job="tapmesh", instance="a", store="postgresql"}', values: 1x9 stale}
      - {series: 'tapmesh_settlement_active{job="tapmesh", instance="b", store="postgresql"}', values: 0x9 1x9 stale}
      - {series: 'tapmesh_info{job="tapmesh", instance="c", program="settlement", venue_id="w"}', values: 1x130}
      - {series: 'tapmesh_settlement_active{job="tapmesh", instance="c", store="sqlite"}', values: 1x130}
    promql_expr_test:
      - {expr: &venues 'group by (alertname, venue_id) (ALERTS{alertstate="firing", venue_id!=""})', eval_time: 11m}
      - {expr: *venues, eval_time: 17m, exp_samples: [{labels: '{alertname="TapmeshNoStandby", venue_id="v"}', value: 1}]}
      - expr: *venues
        eval_time: 22m
        exp_samples: &none_active [{labels: '{alertname="TapmeshNoActiveSettlement", venue_id="v"}', value: 1}]
      - {expr: *venues, eval_time: 120m, exp_samples: *none_active}
