# The image of examples/service.ts, for api.yaml. Build it in a clone of raftkv:
#
#   context=$(mktemp -d) && cp examples/service.ts "$context"
#   npm pack --pack-destination "$context"
#   docker build --file examples/kubernetes/Dockerfile --tag api:1 "$context"

FROM node:26-bookworm-slim
ENV NODE_ENV=production
WORKDIR /app
COPY raftkv-*.tgz ./
RUN echo '{ "type": "module" }' > package.json \
    && npm install --ignore-scripts ./raftkv-*.tgz fastify@5
COPY service.ts ./
USER node
# Start Node.js directly, because a shell would not pass SIGTERM on to it. As process 1, it ignores
# the signal while it loads its modules. In api.yaml, preStop covers that; with Docker, use --init.
CMD ["node", "service.ts"]
