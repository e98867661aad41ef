# alerts.test.yml has the tests. `make reference` writes docs/reference/alerts.md from this file.
groups:
  - name: tapmesh-programs
    rules:
      - alert: TapmeshTargetDown
        expr: up{job="tapmesh"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          description: >-
            Check the program's power, network and log. Remove devices that are switched off from the targets.
      - alert: TapmeshNotReady
        # A standby is never ready, and has its own alerts.
        expr: |
          tapmesh_ready == 0
            unless on (job, instance) tapmesh_settlement_active == 0
            unless on (job, instance) tapmesh_fiscal_active == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not ready; its /readyz gives the reason"
          description: >-
            Read /readyz on the program's metrics port. A standby does not raise this alert.
      - alert: TapmeshMetricsStale
        expr: tapmesh_collector_success == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot collect its {{ $labels.collector }} metrics"
          description: >-
            A collector has failed or hangs. Check the log, the disk and the database.

  - name: tapmesh-forwarding
    rules:
      - alert: TapmeshBacklog
        # A failover takes less than 30 s.
        expr: tapmesh_backlog_age_seconds > 30
        labels: {severity: warning}
        annotations:
          summary: "Entries on {{ $labels.instance }} are waiting for {{ $labels.upstream }}"
          description: >-
            An entry has waited over 30 s. 'tapmesh status' on that device gives the last error. Sales continue, and
            nothing is lost. Raise the threshold for an intermittent uplink.
      - alert: TapmeshNoLedger
        expr: tapmesh_warnings{code="no_ledger"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found no ledger"
          description: >-
            Start the settlement service, or give its address with 'tapmesh venue edit --ledger'. Sales continue, and
            nothing is lost.
      - alert: TapmeshDeadLetters
        expr: tapmesh_dead_letters > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.upstream }} rejects {{ $value }} taps or sales of {{ $labels.instance }}"
          description: >-
            'tapmesh gateway dead-letters' gives the reasons. Fix the backend; they are retried.
      - alert: TapmeshBackendBehind
        expr: tapmesh_backend_behind > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "The backend {{ $labels.backend }} is behind, failing or in doubt"
          description: >-
            The overview and 'tapmesh night' say what it lacks. Fix the backend, or let another gateway take over.
      - alert: TapmeshRefusedLogs
        expr: tapmesh_refused_logs > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.upstream }} refuses {{ $value }} logs of {{ $labels.instance }}"
          description: >-
            'tapmesh status' on that device gives the reason.

  - name: tapmesh-mesh
    rules:
      # Every device learns of the same double spends, so the alert is per venue.
      - record: venue_id:tapmesh_double_spends:max
        expr: max by (venue_id) (tapmesh_double_spends * on (job, instance) group_left (venue_id) tapmesh_info)
      - alert: TapmeshDoubleSpend
        # A restart, or a device that is down, lowers the count for a while. Only a new maximum counts.
        expr: |
          max_over_time(venue_id:tapmesh_double_spends:max[30m]) > (
            max_over_time(venue_id:tapmesh_double_spends:max[6h] offset 30m)
              or min_over_time(venue_id:tapmesh_double_spends:max[30m])
          )
        labels: {severity: critical}
        annotations:
          summary: "A wristband was cloned at venue {{ $labels.venue_id }}"
          description: >-
            The wristband is blocked already. Resolve the case in the office. The alert lasts 30 minutes.
      - alert: TapmeshSlowTaps
        expr: |
          sum without (result) (increase(tapmesh_tap_duration_seconds_count{result!="unfinished"}[10m]))
            - sum without (result, le) (increase(tapmesh_tap_duration_seconds_bucket{result!="unfinished", le="0.2"}[10m]))
          > clamp_min(0.05 * sum without (result) (increase(tapmesh_tap_duration_seconds_count{result!="unfinished"}[10m])), 2.5)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Taps on {{ $labels.instance }} take longer than 200 ms"
          description: >-
            Over 5% of the reader's taps, and at least three in 10 minutes, were slow. 'tapmesh latency' shows the
            slow stage.
      - alert: TapmeshNoPeers
        # A courier is alone between zones, and a reader with a working uplink needs no peer.
        expr: |
          tapmesh_peers == 0
            unless on (job, instance) tapmesh_info{program="courier"}
            unless on (job, instance) (tapmesh_info{program="reader"} and on (job, instance) tapmesh_upstream_up{kind="settlement"} == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not connected to any other device"
          description: >-
            Check its network, or send a courier. Couriers, and readers with a working uplink, do not raise this
            alert.
      - alert: TapmeshReplicationLag
        expr: tapmesh_replication_lag_entries{direction="inbound"} > 2000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is far behind its peers"
          description: >-
            It lacks over 2,000 entries, and may accept an outdated copy of a wristband meanwhile. Check its network,
            or send a courier.
      - alert: TapmeshUnreplicatedSales
        # A stall has no network, and so no tapmesh_peers.
        expr: tapmesh_unreplicated_age_seconds > 900 and on (job, instance) tapmesh_peers
        labels: {severity: warning}
        annotations:
          summary: "Sales on {{ $labels.instance }} are not synced"
          description: >-
            A sale has been on this device alone for 15 minutes. Reconnect the device, or send a courier.

  - name: tapmesh-settlement
    rules:
      # One series for each settlement process that is still a target, even if it no longer responds.
      - record: instance:tapmesh_settlement:known
        expr: |
          group by (job, instance, venue_id) (
            tapmesh_info{program="settlement"} or (instance:tapmesh_settlement:known and on (job, instance) up == 0)
          )
      - alert: TapmeshNoActiveSettlement
        expr: |
          group by (venue_id) (instance:tapmesh_settlement:known)
            unless group by (venue_id) (tapmesh_info and on (job, instance) tapmesh_settlement_active == 1)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No settlement service is active for venue {{ $labels.venue_id }}"
          description: >-
            /readyz of each process gives the reason, usually the database. Gateways keep every sale.
      - alert: TapmeshNoStandby
        expr: |
          group by (venue_id) (tapmesh_info and on (job, instance) tapmesh_settlement_active{store="postgresql"} == 1)
            unless group by (venue_id) (tapmesh_info and on (job, instance) tapmesh_settlement_active == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The settlement service of venue {{ $labels.venue_id }} has no standby"
          description: >-
            The ledger is on PostgreSQL, but nothing could take over. Start a second settlement process.
      - alert: TapmeshGatewaySilent
        # The alert ends after an hour, because gateways are switched off between events.
        expr: tapmesh_settlement_contact_age_seconds > 300 < 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.device }} has stopped contacting the settlement service"
          description: >-
            Its last request was over 5 minutes ago. Check the gateway and its uplink. The alert ends after an hour.
      - alert: TapmeshDatabaseReplicaLost
        expr: tapmesh_database_replicas < max_over_time(tapmesh_database_replicas[1d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The ledger's database of {{ $labels.instance }} has lost a replica"
          description: >-
            PostgreSQL has fewer replicas than in the last day. Repair the replica: without a synchronous one, the
            ledger stops writing.

  - name: tapmesh-fiscal
    rules:
      - alert: TapmeshNoActiveFiscalAgent
        expr: |
          group by (venue_id) (tapmesh_info and on (job, instance) tapmesh_fiscal_active == 0)
            unless group by (venue_id) (tapmesh_info and on (job, instance) tapmesh_fiscal_active == 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No fiscal agent is active for venue {{ $labels.venue_id }}"
          description: >-
            All agents are standbys. /readyz of each gives the reason.
      - alert: TapmeshFiscalBacklog
        expr: tapmesh_fiscal_waiting_age_seconds > 1800
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Sales of {{ $labels.register }} are waiting for the fiscal API"
          description: >-
            A sale has waited over 30 minutes. 'tapmesh fiscal status' gives the reason.
      - alert: TapmeshFiscalRejections
        expr: tapmesh_fiscal_rejected_sales > min_over_time(tapmesh_fiscal_rejected_sales[6h])
        labels: {severity: warning}
        annotations:
          summary: "The fiscal API rejected {{ $value }} sales of {{ $labels.register }}"
          description: >-
            'tapmesh fiscal status' gives the reasons. The alert lasts 6 hours.
      - alert: TapmeshFiscalDeadline
        expr: tapmesh_undeclared_sale_age_seconds > 20 * 3600
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} stops taking orders within four hours"
          description: >-
            The register's oldest undeclared sale is 20 hours old. Bring it a network or a courier.
