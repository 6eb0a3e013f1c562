version: "3.1"
services:
  web:
    image: nginx:stable
    container_name: web
    build: .
    links: [app]
    restart: on-failure
    privileged: true
    security_opt: ["apparmor:mine"]
    devices: ["/dev/ttyUSB0:/dev/ttyUSB0"]
    network_mode: bridge
    domainname: example.com
    ports: ["12080:80", "443"]
    logging:
      driver: syslog
      options:
        syslog-address: "tcp://192.168.0.42:123"
  app:
    image: example/app:1
    restart: "no"
    external_links: [db]
    expose: [3000]
