services:
  jenkins:
    image: jenkins/jenkins:lts-jdk17
    user: "0"
    ports:
      - "9080:8080"
      - "50000:50000"
    environment:
      JAVA_OPTS: "-Djenkins.install.runSetupWizard=false -Xmx2g"
    volumes:
      - jenkins:/var/jenkins_home
    deploy:
      placement:
        constraints:
          - "node.hostname != build-1"
      resources:
        reservations:
          generic_resources:
            - discrete_resource_spec:
                kind: gpu
                value: 1
            - discrete_resource_spec:
                kind: ssd
                value: 2
volumes:
  jenkins:
    driver: rexray/ebs
    driver_opts:
      size: 20
