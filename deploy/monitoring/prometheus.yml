# For compose.yaml; elsewhere put your own machines in place of the targets, and keep the rules. The names of
# the jobs are free.
#
# If several deployments share this Prometheus, label every list of targets with its deployment:
#   - targets: [...]
#     labels: { deployment: production }
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: ["alerts.yml"]
scrape_configs:
  - job_name: drumline-master
    static_configs:
      - targets: ["master-1:7402", "master-2:7402", "master-3:7402"]
  # Each further instance of a machine has its own port: 7512, 7522, …
  - job_name: drumline-nodehost
    static_configs:
      - targets: ["host-1:7502", "host-2:7502", "host-3:7502", "host-4:7502"]
  # An archiver that runs with --http-address:
  # - job_name: drumline-archive
  #   static_configs:
  #     - targets: ["127.0.0.1:7602"]
