# Runs an application with objects on the hosts of compose.yaml. Begin with deploy/README.md.
x-host: &host
  image: drumline-app
  environment:
    DRUMLINE_OBJECTS_PORT: "8080"

services:
  host-1:
    <<: *host
    build:
      context: ../..
      dockerfile: deploy/container/Dockerfile
      target: app
      additional_contexts:
        project: ${APP_DIR:?the directory of your application, see deploy/README.md}
      args:
        MODULE: ${APP_MODULE:?the file that exports its objects, see deploy/README.md}
    ports: ["127.0.0.1:8081:8080"]
  host-2:
    <<: *host
    pull_policy: never
    ports: ["127.0.0.1:8082:8080"]
  host-3:
    <<: *host
    pull_policy: never
    ports: ["127.0.0.1:8083:8080"]
  host-4:
    <<: *host
    pull_policy: never
    ports: ["127.0.0.1:8084:8080"]
