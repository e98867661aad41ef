# Scrapes tapmesh programs and evaluates their alert rules: prometheus --config.file=prometheus.yml
# See docs/administration/monitoring.md.
global:
  scrape_interval: 10s
  scrape_timeout: 5s
  evaluation_interval: 5s

rule_files:
  - alerts.yml

scrape_configs:
  # The rules expect this job name. List each program's --metrics address in a file such as targets/riverside.yml:
  #   - targets: ["192.0.2.20:9470", "192.0.2.21:9470"]
  # List settlement services themselves, active and standby, and not their load balancer.
  - job_name: tapmesh
    file_sd_configs:
      - files: ["targets/*.yml"]
