version: "3.6"
services:
  gitlab:
    image: gitlab/gitlab-ce:17.2.1-ce.0
    hostname: git.example.com
    ports:
      - "22:22"
      - "1443:443"
      - "1080:80"
    environment:
      GITLAB_OMNIBUS_CONFIG: |
        external_url 'https://git.example.com'
        gitlab_rails['initial_root_password'] = File.read('/run/secrets/root')
        nginx['redirect_http_to_https'] = true
    secrets:
      - root
    configs:
      - source: omnibus
        target: /omnibus.rb
        mode: 0440
    volumes:
      - etc:/etc/gitlab
      - log:/var/log/gitlab
      - opt:/var/opt/gitlab
    deploy:
      resources:
        limits: {cpus: '4', memory: 8G}
  runner:
    image: gitlab/gitlab-runner:alpine
    deploy:
      mode: global
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock
volumes:
  etc:
  log:
  opt:
secrets:
  root:
    file: ./data/password.txt
configs:
  omnibus:
    file: ./data/nginx.conf
