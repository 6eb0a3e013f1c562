services:
  nginx:
    image: nginx:1.27-alpine
    configs:
      - source: site
        target: /etc/nginx/conf.d/default.conf
        uid: '101'
        gid: '101'
        mode: 0444
    ports:
      - "2080:80"
    deploy:
      replicas: 2
      update_config:
        order: start-first
        failure_action: rollback
        max_failure_ratio: 0.25
      rollback_config:
        parallelism: 0
        order: stop-first
  app:
    image: example/app:2.4.1
    read_only: true
    init: true
    cap_drop: [ALL]
    cap_add: [NET_BIND_SERVICE]
    expose: ["3000"]
configs:
  site:
    name: nginx-site-${SITE_VERSION:-1}
    file: ./data/nginx.conf
