# Three servers on one machine, for development. Their client ports are 2181 to 2183 on localhost.
#   docker compose -f deploy/compose.yaml up --wait
name: keepright

x-server: &server
  image: keepright:0.1.0
  pull_policy: never
  restart: unless-stopped
  user: "1000:1000"
  read_only: true
  cap_drop: [ALL]

x-environment: &environment
  ZOO_SERVERS: >-
    server.1=zoo1:2888:3888;2181
    server.2=zoo2:2888:3888;2181
    server.3=zoo3:2888:3888;2181
  # Empty servers start a new ensemble only if every server reports that it is empty.
  # The znode browser must accept remote clients, because a published port is not local to a server.
  ZOO_CFG_EXTRA: bootstrapWait=forever admin.znodeBrowser=all

services:
  zoo1:
    <<: *server
    environment: {<<: *environment, ZOO_MY_ID: 1}
    ports: ["127.0.0.1:2181:2181", "127.0.0.1:8080:8080"]
    volumes: ["zoo1:/data"]
  zoo2:
    <<: *server
    environment: {<<: *environment, ZOO_MY_ID: 2}
    ports: ["127.0.0.1:2182:2181"]
    volumes: ["zoo2:/data"]
  zoo3:
    <<: *server
    environment: {<<: *environment, ZOO_MY_ID: 3}
    ports: ["127.0.0.1:2183:2181"]
    volumes: ["zoo3:/data"]

volumes: {zoo1: {}, zoo2: {}, zoo3: {}}
