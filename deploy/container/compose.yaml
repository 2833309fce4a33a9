# An aggregator and three agencies' nodes on one machine. The guide is docs/operations/compose.md.
#
# TRIBUTARY_TABLES names a folder with one subfolder of tables for each agency.

name: tributary

x-container: &container
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  # A daemon first lets the current round finish.
  stop_grace_period: 60s

x-node: &node
  <<: *container
  image: localhost/tributary-agency-node
  pull_policy: never
  # The node admits only the jobs whose estimated memory fits into this limit.
  mem_limit: 2g
  healthcheck:
    test: [CMD, /bin/agency-node, health]
    interval: 5s
    start_period: 60s

services:
  aggregator:
    <<: *container
    image: localhost/tributary-aggregator
    pull_policy: never
    build: {context: ../.., dockerfile: deploy/container/Containerfile, target: aggregator}
    volumes:
      - aggregator:/var/lib/tributary
    healthcheck:
      test: [CMD, /bin/aggregator, status]
      interval: 5s
      start_period: 60s

  nih:
    <<: *node
    # The other nodes use the image that this service builds.
    build: {context: ../.., dockerfile: deploy/container/Containerfile, target: agency-node}
    volumes:
      - nih:/var/lib/tributary
      - nih-steward:/home/steward
      - ${TRIBUTARY_TABLES:?name the folder of tables}/nih:/srv/tables:ro

  va:
    <<: *node
    volumes:
      - va:/var/lib/tributary
      - va-steward:/home/steward
      - ${TRIBUTARY_TABLES:?name the folder of tables}/va:/srv/tables:ro

  doe:
    <<: *node
    volumes:
      - doe:/var/lib/tributary
      - doe-steward:/home/steward
      - ${TRIBUTARY_TABLES:?name the folder of tables}/doe:/srv/tables:ro

volumes:
  aggregator:
  nih:
  nih-steward:
  va:
  va-steward:
  doe:
  doe-steward:
