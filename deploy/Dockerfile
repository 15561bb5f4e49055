# Build it in the root of the repository: docker build -f deploy/Dockerfile -t scalebus .
FROM node:26-bookworm-slim AS build
WORKDIR /source
COPY . .
# The copy has no .git. So that nodes show their commit, add --build-arg SCALEBUS_BUILD_COMMIT=$(git rev-parse HEAD)
ARG SCALEBUS_BUILD_COMMIT=""
RUN npm ci && npm pack --pack-destination /source
# Clients for bridges and registries, such as "pg mysql2".
ARG PACKAGES=""
RUN node scripts/lock-image.js /app && npm install --prefix /app /source/scalebus-*.tgz $PACKAGES

FROM node:26-bookworm-slim
COPY --from=build /app /app
RUN install -d -o node -g node /data
ENV PATH=/app/node_modules/.bin:$PATH SCALEBUS_DATA=/data SCALEBUS_LISTEN=0.0.0.0:7700
WORKDIR /app
USER 1000
VOLUME /data
EXPOSE 7700/tcp 7700/udp 1883 7780
ENTRYPOINT ["scalebus"]
CMD ["node"]
