# A server in a container: docs/guides/operations/containers.md.  `docker build -f Containerfile -t zkpy .`
FROM debian:bookworm-slim AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev python3-dev python3-venv
COPY setup.py setup.cfg pyproject.toml README.md LICENSE /src/
COPY zkpy /src/zkpy
COPY wire /src/wire
COPY recipes /src/recipes
RUN python3 -m venv /opt/zkpy && /opt/zkpy/bin/pip install --no-cache-dir '/src[dns,yaml]'

FROM debian:bookworm-slim AS base
RUN apt-get update && apt-get install -y --no-install-recommends python3 && rm -rf /var/lib/apt/lists/*
COPY --from=build /opt/zkpy /opt/zkpy
ENV PATH=/opt/zkpy/bin:/usr/local/bin:/usr/bin:/bin
ENV ZKPY_IN_CONTAINER=1

# `--target etcd` replaces etcd's image.  Like that image it runs as root, who owns kubeadm's keys.
FROM base AS etcd
RUN printf '#!/bin/sh\nexec /opt/zkpy/bin/zkpy etcd "$@"\n' > /usr/local/bin/etcd && chmod 755 /usr/local/bin/etcd
EXPOSE 2379 2380 2380/udp
CMD ["etcd"]

# The default replaces ZooKeeper's images, and has the directories where people mount their volumes.
FROM base
RUN /usr/sbin/useradd --system --uid 1000 --user-group --home-dir /data zkpy && install -d -o zkpy -g zkpy \
    /data /datalog /bitnami/zookeeper /var/lib/zookeeper /var/lib/zookeeper/data
ENV ZKPY_DATA_DIR=/data
ENV ZOO_CONF_DIR=/conf
USER 1000:1000
VOLUME /data
# Clients of ZooKeeper, etcd, Consul and DNS; the admin server and metrics; the other members
EXPOSE 2181 2379 8500 8600 8600/udp 8080 7000 2888 3888/udp
CMD ["zkpy", "serve", "-D", "clientPortAddress=0.0.0.0"]
