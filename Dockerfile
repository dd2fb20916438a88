# Runs one raftkv member. The first stage builds the program, so the final image contains neither
# the compiler nor the sources.

FROM node:26-bookworm-slim AS build
WORKDIR /src
COPY package.json package-lock.json ./
RUN npm ci --ignore-scripts
COPY tsconfig.json tsconfig.build.json ./
COPY scripts/build.js scripts/require-install.js scripts/
COPY proto proto
COPY src src
# For `raftkv --version`. `npm run image` sets it; otherwise the commit is unknown.
ARG SOURCE_COMMIT
# Deleting peerDependenciesMeta makes the optional peer dependencies required, so `npm prune` keeps
# them. The image needs the AWS SDK for S3 backups, and koffi to notify systemd when Podman sets
# NOTIFY_SOCKET.
RUN npm run build && npm pkg delete devDependencies peerDependenciesMeta && npm prune --ignore-scripts

FROM node:26-bookworm-slim
# MALLOC_ARENA_MAX, NODE_OPTIONS: see "Memory" in docs/explanation/space-and-memory.md
# RAFTKV_IMAGE_VOLUME turns on the defaults in src/config/image.ts. Set no option here, because a
# variable would override the user's configuration file.
ENV NODE_ENV=production \
    MALLOC_ARENA_MAX=1 \
    NODE_OPTIONS=--max-semi-space-size=8 \
    RAFTKV_IMAGE_VOLUME=/var/lib/raftkv
WORKDIR /opt/raftkv
COPY --from=build /src/node_modules node_modules
COPY --from=build /src/dist/program dist/program
COPY --from=build /src/dist/console dist/console
COPY --from=build /src/dist/bundled.cdx.json dist/
COPY --from=build /src/package.json ./
COPY LICENSE ./
COPY bin bin
COPY proto proto
RUN ln -s /opt/raftkv/bin/raftkv /usr/local/bin/raftkv \
    && install -d -o node -g node -m 0700 /var/lib/raftkv /run/raftkv /backups dist/program/cache
# Run the server and a few commands once to fill the compile cache in dist/program/cache. The cache
# is per user, so switch to the runtime user first.
USER node
RUN export RAFTKV_DATA_DIR=/tmp/member; node bin/raftkv server & \
    until node bin/raftkv endpoint health; do sleep 1; kill -0 $! || exit 1; done \
    && node bin/raftkv put key value && node bin/raftkv get key && kill $! && wait $! && rm -r /tmp/member
# Commands such as `raftkv snapshot save backup.db` need a directory in which they can write.
# The Helm chart makes the root file system read-only, but mounts a writable volume at /tmp.
WORKDIR /tmp
VOLUME /var/lib/raftkv
EXPOSE 2379 2380
# Checks this member only. It needs no quorum, so members become healthy one by one while a cluster
# starts.
HEALTHCHECK --interval=5s --timeout=3s --start-period=20s --retries=3 \
    CMD ["node", "/opt/raftkv/dist/program/healthcheck.js"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["node", "/opt/raftkv/bin/raftkv"]
CMD ["server"]
