FROM docker.io/library/postgres:17
RUN apt-get update \
 && apt-get install --yes --no-install-recommends patroni python3-etcd etcd-server etcd-client \
 && rm -rf /var/lib/apt/lists/*
