services:
  elasticsearch:
    image: docker.elastic.co/elasticsearch/elasticsearch:8.15.0
    environment:
      - node.name={{.Node.Hostname}}
      - discovery.seed_hosts=tasks.elasticsearch
      - cluster.initial_master_nodes=es1,es2,es3
      - bootstrap.memory_lock=true
      - "ES_JAVA_OPTS=-Xms1g -Xmx1g"
    ulimits:
      memlock:
        soft: -1
        hard: -1
      nproc: 65535
    volumes:
      - es:/usr/share/elasticsearch/data
    deploy:
      endpoint_mode: dnsrr
      mode: global
  logstash:
    image: docker.elastic.co/logstash/logstash:8.15.0
    ports:
      - "5044:5044"
      - "12201:12201/udp"
  kibana:
    image: docker.elastic.co/kibana/kibana:8.15.0
    environment:
      ELASTICSEARCH_HOSTS: '["http://elasticsearch:9200"]'
    ports: ["5601:5601"]
volumes:
  es:
    name: "es-{{.Task.Slot}}"
