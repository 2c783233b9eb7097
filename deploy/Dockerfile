# Build the Kindred image from the repository root:
#   docker build -f deploy/Dockerfile -t kindred:0.9.0 .
# A node refuses to start without TLS. To run one that only this machine can reach:
#   docker run -p 127.0.0.1:7400:7400 -e KINDRED_INSECURE=true IMAGE
# To use an existing Linux archive instead of building one, add `--build-context archive=DIRECTORY`.

FROM node:24-trixie-slim AS build
WORKDIR /checkout
COPY . .
RUN npm ci && npm run archive

FROM scratch AS archive
COPY --from=build /checkout/kindred-*-linux-*.tar.gz /

FROM debian:trixie-slim
LABEL org.opencontainers.image.source=https://github.com/kindred-db/kindred
# The Helm chart's controller runs `node`.
RUN --mount=type=bind,from=archive,target=/archive mkdir /opt/kindred \
  && tar -xzf /archive/kindred-*-linux-*.tar.gz -C /opt/kindred --strip-components=1 \
  && ln -s /opt/kindred/bin/kindred /opt/kindred/runtime/node /usr/local/bin/ \
  && useradd --uid 10001 --no-create-home --home-dir /var/lib/kindred kindred \
  && install --directory --owner=kindred --group=kindred /var/lib/kindred

# Use a subdirectory of the volume, so that a node can quarantine outdated data next to it. docs/operating/memory.md explains the
# last three variables.
ENV KINDRED_STORAGE_PATH=/var/lib/kindred/data \
  KINDRED_LISTEN_HOST=0.0.0.0 \
  UV_THREADPOOL_SIZE=8 \
  MALLOC_ARENA_MAX=2 \
  MALLOC_MMAP_THRESHOLD_=262144 \
  NODE_OPTIONS=--max-semi-space-size=16
VOLUME /var/lib/kindred
EXPOSE 7400 7500 7600
USER 10001:10001

# The check tests liveness, because Swarm restarts an unhealthy container and hides it from DNS, so nodes would never find each other.
# It uses bash because the image has no curl, and starting Node would take 15 times as much CPU time.
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s CMD ["bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/7600 && printf 'GET /healthz HTTP/1.0\\r\\n\\r\\n' >&3 && read -r _ status _ <&3 && [[ $status == 200 ]]"]
ENTRYPOINT ["kindred"]
CMD ["server"]
