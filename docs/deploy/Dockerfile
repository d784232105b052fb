# An image of this checkout: docker build -f docs/deploy/Dockerfile -t logdrive .
FROM node:26-slim AS build
WORKDIR /build
COPY package.json package-lock.json ./
RUN npm ci --ignore-scripts
COPY LICENSE tsconfig.json tsconfig.build.json ./
COPY bin bin
COPY src src
COPY storage storage
COPY bench bench
COPY docs/openapi.json docs/openapi.json
# /package has the files that npm publishes, and what they need. It includes the optional package for AWS's roles.
RUN npm run build \
  && npm pack --ignore-scripts \
  && tar -xzf logdrive-*.tgz -C / \
  && npm pkg set 'dependencies.@aws-sdk/credential-provider-node=*' \
  && npm pkg delete 'devDependencies.@aws-sdk/credential-provider-node' 'peerDependencies' 'peerDependenciesMeta' \
  && npm prune --omit=dev --ignore-scripts \
  && mv node_modules /package

FROM node:26-slim
COPY --from=build /package /opt/logdrive
# A new volume gets the owner of its mount point. compose.secure.yaml uses /ca.
RUN ln -s /opt/logdrive/bin/launch.cjs /usr/local/bin/logdrive \
  && install -d -o 1000 -g 1000 /data /ca
USER 1000:1000
ENV LOGDRIVE_DATA_DIR=/data
VOLUME /data
EXPOSE 4437 4438 9092 19092
STOPSIGNAL SIGTERM
# A node that opens many logs is no failure.
HEALTHCHECK --interval=10s --timeout=10s --start-period=10m CMD ["logdrive", "check", "health"]
ENTRYPOINT ["logdrive"]
CMD ["serve"]
