services:
  synapse:
    image: matrixdotorg/synapse:v1.112.0
    user: "991:991"
    environment:
      SYNAPSE_SERVER_NAME: example.com
      SYNAPSE_REPORT_STATS: "no"
    volumes:
      - synapse:/data
    stop_signal: SIGTERM
    stop_grace_period: 20s
    ports:
      - "8448:8448/tcp"
  coturn:
    image: coturn/coturn:4
    networks:
      - host
    command:
      - -n
      - --realm=example.com
      - --min-port=49152
      - --max-port=49252
networks:
  host:
    external: true
    name: host
volumes:
  synapse:
    name: matrix-synapse
