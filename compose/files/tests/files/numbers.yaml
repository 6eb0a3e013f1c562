services:
  app:
    image: example/app:1.10
    environment:
      VERSION: 1.10
      PORT: 08080
      MODE: 0644
      BIG: 12345678901234567890
      RATIO: .5
      NEGATIVE: -1
      GROUPED: 1_000
      TIME: 12:30:45
    deploy:
      update_config:
        max_failure_ratio: 1
      resources:
        limits:
          memory: 1.5g
          cpus: '0.001'
