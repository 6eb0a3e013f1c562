services:
  a:
    image: example/a
    healthcheck:
      test: ["NONE"]
  b:
    image: example/b
    healthcheck:
      interval: 1m30s
  c:
    image: example/c
    healthcheck:
      test: []
      timeout: 500ms
      start_interval: 2s
      start_period: 1h
  d:
    image: example/d
    healthcheck: {disable: true}
