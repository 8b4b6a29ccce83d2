FROM node:24-slim
ENV NODE_ENV=production HOST=0.0.0.0
WORKDIR /app
# A volume mounted here inherits the ownership of this directory.
RUN install --directory --owner=node data secret
COPY package*.json quorate-*.tgz ./
RUN npm ci --ignore-scripts
COPY src src
USER node
EXPOSE 8080
HEALTHCHECK --start-period=1h CMD ["node", "--eval", "fetch('http://127.0.0.1:8080/health').then(({ ok }) => process.exit(ok ? 0 : 1))"]
CMD ["node", "src/main.ts"]
