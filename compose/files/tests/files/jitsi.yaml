services:
  jvb:
    image: jitsi/jvb:stable-9584
    ports:
      - "12000-12010:10000-10010/udp"
      - target: 4443
        published: 4443
        mode: host
    networks:
      meet:
  prosody:
    image: jitsi/prosody:stable-9584
    expose: ['5222', '5347', '5280']
    networks:
      meet:
        aliases:
          - xmpp.meet.jitsi
          - auth.meet.jitsi
  web:
    image: jitsi/web:stable-9584
    ports: ["13000:80", "8443:443"]
    networks: {meet: {aliases: [meet.jitsi]}}
networks:
  meet: {}
