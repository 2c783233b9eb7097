# Build the Kindred image from the repository root:
#   docker build -f deploy/Dockerfile -t kindred:0.7.0 .

FROM node:24-trixie-slim AS package
WORKDIR /checkout
COPY . .
RUN npm ci --ignore-scripts && npm pack --pack-destination /tmp
# Install the package together with the dependencies from the lock file.
WORKDIR /opt/kindred
RUN tar -xzf /tmp/kindred-db-*.tgz --strip-components=1 \
  && cp /checkout/package-lock.json /checkout/.npmrc . \
  && npm ci --omit=dev --ignore-scripts --workspaces=false

FROM node:24-trixie-slim
RUN useradd --uid 10001 --no-create-home --home-dir /var/lib/kindred kindred \
  && install --directory --owner=kindred --group=kindred /var/lib/kindred \
  && ln -s /opt/kindred/bin/kindred.js /usr/local/bin/kindred
COPY --from=package /opt/kindred /opt/kindred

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

# The check uses bash because the image has no curl, and starting Node would take 15 times as much CPU time.
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s CMD ["bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/7600 && printf 'GET /healthz HTTP/1.0\\r\\n\\r\\n' >&3 && read -r _ status _ <&3 && [[ $status == 200 ]]"]
ENTRYPOINT ["kindred"]
CMD ["server"]
