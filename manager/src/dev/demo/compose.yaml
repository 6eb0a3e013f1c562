# The sample project. Its containers are simulated, so any image name works.
name: shop
services:
  web:
    image: nginx:1.27
    depends_on: [api]
    labels:
      skep.https: shop.example.org
    deploy:
      replicas: 2
  api:
    image: example/api:2.4
    depends_on: [db]
    labels:
      skep.autoscale.max: "8"
      skep.autoscale.cpu: "0.25"
  db:
    image: postgres:17
    volumes: [data:/var/lib/postgresql/data]
  report:
    image: sim:job
    labels:
      skep.cron: "*/10 * * * * *"
    deploy:
      mode: replicated-job
volumes:
  data:
