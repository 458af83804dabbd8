# Three instances that find each other by the service's name. See docs/guides/python-node.md.
services:
  web:
    build: .
    environment:
      CLUSTER_SECRET: ${CLUSTER_SECRET:?generate one with docker run --rm --entrypoint cluster-host cluster-host keygen}
    ports: ["127.0.0.1::8080"]
    restart: on-failure
    # Enough for the drain, and for gunicorn's 30 s to finish its requests.
    stop_grace_period: 40s
    deploy:
      replicas: 3
