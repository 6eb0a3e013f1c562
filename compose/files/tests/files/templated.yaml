services:
  app:
    image: example/app
    hostname: "{{.Service.Name}}.{{.Task.Slot}}"
    configs:
      - source: settings
        target: /etc/app/settings.yaml
    secrets:
      - token
configs:
  settings:
    file: ./data/prometheus.yml
    template_driver: golang
secrets:
  token:
    file: ./data/password.txt
    template_driver: golang
    name: app-token
