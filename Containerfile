# A server in a container: docs/guides/operations/containers.md.  `docker build -f Containerfile -t zkpy .`
FROM debian:bookworm-slim AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev python3-dev python3-venv
COPY setup.py setup.cfg pyproject.toml README.md LICENSE /src/
COPY zkpy /src/zkpy
COPY wire /src/wire
COPY recipes /src/recipes
RUN python3 -m venv /opt/zkpy && /opt/zkpy/bin/pip install --no-cache-dir '/src[dns]'

FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends python3 && rm -rf /var/lib/apt/lists/*
RUN useradd --system --uid 1000 --user-group --home-dir /data zkpy && install -d -o zkpy -g zkpy /data
COPY --from=build /opt/zkpy /opt/zkpy
ENV PATH=/opt/zkpy/bin:/usr/bin:/bin
USER 1000:1000
VOLUME /data
# Clients of ZooKeeper, etcd, Consul and DNS; the admin server; the other members
EXPOSE 2181 2379 8500 8600 8600/udp 8080 2888 3888/udp
CMD ["zkpy", "serve", "--data-dir", "/data", "-D", "clientPortAddress=0.0.0.0"]
