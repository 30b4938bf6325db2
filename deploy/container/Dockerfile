FROM node:26-slim AS build
WORKDIR /src
COPY . .
RUN node deploy/container/remove-private.mjs deploy && npm run build && npm prune --omit=dev --ignore-scripts && rm -rf dist/test \
  && find dist deploy \( -name '*.test.*' -o -name '*.tsbuildinfo' \) -delete

FROM node:26-slim AS runtime
ENV NODE_ENV=production PATH=/opt/drumline/node_modules/.bin:$PATH
# As npm would install it: a module beside node_modules imports "drumline".
WORKDIR /opt/drumline
COPY --from=build /src/node_modules ./node_modules
COPY --from=build /src/package.json ./node_modules/drumline/
COPY --from=build /src/proto ./node_modules/drumline/proto
COPY --from=build /src/dist ./node_modules/drumline/dist
COPY --from=build /src/master/dashboard/page ./node_modules/drumline/master/dashboard/page
COPY --from=build /src/deploy ./node_modules/drumline/deploy
RUN ln -s ../drumline/deploy/drumline.cjs node_modules/.bin/drumline && ln -s node_modules/drumline/deploy deploy \
  && mkdir /data /config && chown node:node /data /config
USER node
VOLUME /data
WORKDIR /data
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s CMD ["node", "/opt/drumline/deploy/container/healthcheck.mjs"]
# A core would hold keys and passwords.
ENTRYPOINT ["sh", "-c", "ulimit -c 0 && exec node /opt/drumline/deploy/drumline.cjs \"$@\"", "drumline"]

# With an application: docker build --target app --build-context project=DIR --build-arg MODULE=FILE
FROM node:26-slim AS app-build
WORKDIR /app
COPY --from=project . .
COPY deploy/container/remove-private.mjs /tmp/
# Data, keys and passwords that lie in a project must not get into the image.
RUN rm -rf data .data certs drumline.yaml .env .env.* .git \
  && node /tmp/remove-private.mjs . && npm ci && npm run build --if-present && npm prune --omit=dev && rm -f .npmrc

FROM runtime AS app
ARG MODULE
COPY --from=app-build --chown=node:node /app /app
RUN test -f "/app/$MODULE" || { echo "MODULE is \"$MODULE\", expected a file of the project" >&2; exit 1; }
ENV DRUMLINE_APPS="kv,kv-disk,main=/app/$MODULE"

# The last stage is the default target.
FROM runtime
