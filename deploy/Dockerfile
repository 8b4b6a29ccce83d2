# An image with kvd and kvctl, built from a checkout: docker build -f deploy/Dockerfile -t quorate .
FROM node:24-bookworm-slim AS build
WORKDIR /src
COPY . .
RUN node scripts/setup.mjs --product-only && npm pack --pack-destination / && mv /quorate-*.tgz /quorate.tgz

FROM node:24-bookworm-slim
COPY --from=build /quorate.tgz /tmp/
COPY deploy/healthcheck.mjs /usr/local/lib/
COPY deploy/backup.sh /usr/local/bin/kvd-backup
# No package needs its install script, so none runs here as root.
RUN npm install --global --omit=dev --ignore-scripts /tmp/quorate.tgz \
  && rm -r /tmp/quorate.tgz /root/.npm \
  && install --directory --owner=node --mode=0700 /var/lib/kvd
ENV KVD_DATA_DIR=/var/lib/kvd \
  KVD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 \
  KVD_ADVERTISE_CLIENT_URLS=http://localhost:2379
# Compacts the oldest history instead of rejecting writes. Set KVD_AUTO_COMPACTION_RETENTION to compact sooner.
# Flags and KVD_ variables override ETCD_ variables without a conflict.
ENV ETCD_AUTO_COMPACTION_ON_NOSPACE=true
USER node
VOLUME /var/lib/kvd
EXPOSE 2379 2380
# The start period allows for a full store: see "Startup and shutdown" in docs/deploy.md.
HEALTHCHECK --start-period=1h --timeout=5s CMD ["node", "/usr/local/lib/healthcheck.mjs"]
ENTRYPOINT ["kvd"]
