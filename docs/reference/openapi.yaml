openapi: 3.1.0
info:
  title: colod
  version: "1"
  license: {name: Apache-2.0, identifier: Apache-2.0}
  description: |
    The API of one node's daemon. It is served on a unix socket (`api.socket`), for root and the user `colod`, and, if
    `api.listen` is given, over TLS, where a caller shows a token or a client certificate. The role `read` may use GET and
    HEAD, the role `operate` everything, and the role `metrics` only `/metrics`. What a VM has sent or shown needs the role
    `operate`. In reports and in the status, the role `read` gets only the shape of those bytes.

    Fields may be added to answers at any time; clients pass over those that they do not know. Operations on a pair are answered
    when they are done, which can take minutes; a client that goes away does not end them.
servers:
  - url: "https://{node}:{port}"
    description: over TLS
    variables: {node: {default: localhost}, port: {default: "7443"}}
  - url: http://localhost
    description: the unix socket, such as with curl --unix-socket /run/colod/api.sock
security:
  - token: []
  - certificate: []
  - {}
tags:
  - {name: look, description: What is, and what was}
  - {name: operate, description: What changes something}
  - {name: reports, description: Divergences}
  - {name: page, description: The web page and who calls}
paths:
  /v1/status:
    get:
      operationId: status
      tags: [look]
      summary: The status of this host and its VMs
      responses:
        "200":
          description: The status.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/NodeStatus"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}:
    parameters:
      - {$ref: "#/components/parameters/name"}
    get:
      operationId: pair
      tags: [look]
      summary: The status of one VM on this host
      responses:
        "200":
          description: The status.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/checkpoints:
    parameters:
      - {$ref: "#/components/parameters/name"}
    get:
      operationId: checkpoints
      tags: [look]
      summary: The checkpoints that this host has taken, with their phases
      parameters:
        - {name: since, in: query, description: "a duration such as 90m or 7d, a time, or all; without it, the last 1024", schema: {type: string}}
      responses:
        "200":
          description: One JSON object a line, oldest first.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/CheckpointRecord"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/console:
    parameters:
      - {$ref: "#/components/parameters/name"}
    get:
      operationId: console
      tags: [look]
      summary: The VM's serial console
      description: |-
        Without an upgrade, the answer is what is kept of everything that the guest printed. This needs the role operate.

        With `Upgrade: colod-console` (HTTP/1.1), the connection carries the console afterwards, bytes as they are in both
        directions: what the guest prints, and what is typed. This needs the role operate. A node that does not run the
        primary passes the request on. The connection ends with the primary; asked again, the new primary answers.
        With `Upgrade: websocket`, binary messages carry the same bytes.
      parameters:
        - {name: follow, in: query, description: "true: of the log, send also what the guest prints from now on, until the primary ends. The header Colod-Console-Recent says how long the log is now", schema: {type: boolean}}
        - {name: recent, in: query, description: "begin with at most so many bytes of what was printed before", schema: {type: integer, minimum: 0, maximum: 65536}}
        - {name: after, in: query, description: "go on at a place: that of the header Colod-Console-Place plus the bytes received. After a takeover, begin with what the new primary has printed", schema: {type: string}}
      responses:
        "101":
          description: The console follows.
          headers:
            Colod-Console-Place: {description: "NODE/PID/OFFSET of the first byte", schema: {type: string}}
            Colod-Console-Recent: {description: "how many bytes follow that were printed before", schema: {type: integer}}
        "200":
          description: The log, oldest first.
          content:
            text/plain:
              schema: {type: string}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not type (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair, or no log.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: The VM was not started by colod.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "410":
          description: The guest is shut down.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "426":
          description: The connection can be upgraded to colod-console only.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "503":
          description: The primary cannot be reached at present, as during a takeover. Ask again.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/screen:
    parameters:
      - {$ref: "#/components/parameters/name"}
    get:
      operationId: screen
      tags: [operate]
      summary: The VM's screen and keyboard
      description: |-
        The connection is upgraded (HTTP/1.1) and carries VNC's protocol (RFC 6143) afterwards: as it is with
        `Upgrade: colod-screen`, in binary messages with `Upgrade: websocket`. This needs the role operate. A node that does
        not run the primary passes the request on. The connection ends with the primary; asked again, the new primary answers.
      responses:
        "101":
          description: The screen follows.
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not type (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: The guest has no screen.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "410":
          description: The guest is shut down.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "426":
          description: The connection has to be upgraded.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "503":
          description: The primary cannot be reached at present, as during a takeover. Ask again.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/series:
    parameters:
      - {$ref: "#/components/parameters/name"}
    get:
      operationId: series
      tags: [look]
      summary: What a VM did in the last 15 minutes, second by second
      parameters:
        - {name: after, in: query, description: "only points with a greater id", schema: {type: integer, minimum: 0}}
      responses:
        "200":
          description: The points, oldest first.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/SeriesAnswer"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/cluster:
    get:
      operationId: cluster
      tags: [look]
      summary: All hosts and VMs
      description: From the registry in etcd, or else as the connected nodes tell.
      responses:
        "200":
          description: The cluster.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Cluster"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/overview:
    get:
      operationId: overview
      tags: [look]
      summary: The whole site, each VM with the figures of its primary
      description: All connected nodes are asked. What is known of the others comes from the registry, with a note.
      responses:
        "200":
          description: The site.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Overview"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/overview/{name}/series:
    parameters:
      - {$ref: "#/components/parameters/name"}
    get:
      operationId: overviewSeries
      tags: [look]
      summary: The last 15 minutes of a VM on any host
      parameters:
        - {name: node, in: query, description: "the node that is asked, usually the primary of the overview; without it, this one", schema: {type: string}}
        - {name: after, in: query, description: "only points with a greater id", schema: {type: integer, minimum: 0}}
      responses:
        "200":
          description: The points, oldest first.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/SeriesAnswer"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: That node has no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "503":
          description: That node cannot be reached.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/overview/{name}/details:
    parameters:
      - {$ref: "#/components/parameters/name"}
    get:
      operationId: overviewDetails
      tags: [look]
      summary: The latest reports and the snapshots of a VM on any host
      parameters:
        - {name: node, in: query, description: "the node that is asked, usually the primary of the overview; without it, this one", schema: {type: string}}
        - {name: optional, in: query, description: "a node that has no such pair answers with empty details", schema: {type: boolean}}
        - {name: by_service, in: query, description: "also count the causes of the latest divergences in each service", schema: {type: boolean}}
      responses:
        "200":
          description: The details.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/GuestDetails"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: That node has no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "503":
          description: That node cannot be reached.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: That node cannot serve the pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/events:
    get:
      operationId: events
      tags: [look]
      summary: Changes of state, with their reasons
      description: One JSON object a line. The stream does not end unless follow is false.
      parameters:
        - {name: since, in: query, description: "how far back - a duration such as 90m or 7d, a time, or all; without it, the recent ones", schema: {type: string}}
        - {name: pair, in: query, description: "only of this pair", schema: {type: string}}
        - {name: follow, in: query, description: "go on with those that come", schema: {type: boolean, default: true}}
        - {name: routine, in: query, description: "begins and ends of checkpoints too, of those that come", schema: {type: boolean, default: true}}
      responses:
        "200":
          description: Events, oldest first, an object a line.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/Event"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/timeline:
    get:
      operationId: timeline
      tags: [look]
      summary: What happened, in sentences
      description: One entry for each thing that happened. The hosts exchange their entries, so all have the same list.
      parameters:
        - {name: since, in: query, description: "how far back - a duration such as 90m or 7d, a time, or all; without it, all", schema: {type: string}}
        - {name: pair, in: query, description: "only of this VM", schema: {type: string}}
        - {name: limit, in: query, description: "only so many of the newest", schema: {type: integer, minimum: 1}}
        - {name: known, in: query, description: "the digest of an earlier answer; if it still holds, the answer has no entries", schema: {type: string}}
      responses:
        "200":
          description: The entries.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Timeline"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/audit:
    get:
      operationId: audit
      tags: [look]
      summary: The audit log of this host
      parameters:
        - {name: limit, in: query, description: "how many", schema: {type: integer, minimum: 1, maximum: 10000, default: 100}}
        - {name: pair, in: query, description: "only of this pair", schema: {type: string}}
      responses:
        "200":
          description: The last entries.
          content:
            application/json:
              schema: {type: array, items: {$ref: "#/components/schemas/AuditEntry"}}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /metrics:
    get:
      operationId: metrics
      tags: [look]
      summary: Metrics for Prometheus
      description: See docs/reference/metrics.md.
      responses:
        "200":
          description: The metrics, in Prometheus' text format.
          content:
            text/plain:
              schema: {type: string}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "503":
          description: Two scrapes are under way.
          content:
            text/plain:
              schema: {type: string}
  /v1/pairs/{name}/adopt:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: adopt
      tags: [operate]
      summary: Adopt a running VM that another program has started
      description: The pair's guest must not run. What of the VM does not fit is listed, and then nothing is done.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/AdoptRequest"}
      responses:
        "200":
          description: Done, or the VM does not fit.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/AdoptAnswer"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/release:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: release
      tags: [operate]
      summary: Stop protecting the VM, and let its QEMU run without colod
      description: On the node that speaks. The guest runs on, and the pair is stopped.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/ReleaseRequest"}
      responses:
        "200":
          description: Done; the status after it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/maintenance:
    post:
      operationId: maintenanceAll
      tags: [operate]
      summary: Begin or end maintenance for all VMs of this host
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: Done.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/NodeStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/nodes/{name}:
    parameters:
      - {$ref: "#/components/parameters/name"}
    delete:
      operationId: forgetNode
      tags: [operate]
      summary: Remove a host from the registry
      description: Only one that is not connected.
      responses:
        "200":
          description: Done.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Cluster"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "502":
          description: The registry did not answer.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/notify/test:
    post:
      operationId: testNotify
      tags: [operate]
      summary: Send a test message to the receivers under notify in the configuration
      responses:
        "200":
          description: What each receiver answered, or why it did not.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/NotifyAnswer"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: The configuration has no receiver.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/witness/accept:
    post:
      operationId: acceptWitness
      tags: [operate]
      summary: Make all hosts use the new, empty etcd at their endpoints, with the ownership records that they know
      description: No generation changes. It can be repeated, and brings in a node that was off.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/WitnessRequest"}
      responses:
        "200":
          description: The nodes that answer use this etcd.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/WitnessAnswer"}
        "400":
          description: The body is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: Refused, for example because a node does not answer or etcd is not empty. The text says what to do.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "503":
          description: etcd does not answer.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/reload:
    post:
      operationId: reload
      tags: [operate]
      summary: Read this host's configuration file, and apply the changes to VMs, messages and backups
      description: Pairs whose entry is unchanged are not touched. A guest whose entry has changed keeps running, and is protected again. Edits of keys that the nodes have in common reach the other nodes too.
      responses:
        "200":
          description: Each difference, and whether it was applied.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/ReloadAnswer"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: The file cannot be read or has a mistake, or colod is stopping. Nothing has changed.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/site:
    get:
      operationId: site
      tags: [operate]
      summary: The settings that all hosts share, and what each host has made of them
      responses:
        "200":
          description: The newest description that this node can get.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Site"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
    post:
      operationId: changeSite
      tags: [operate]
      summary: Change a VM, the messages or the backups on all hosts
      description: >-
        The connected nodes check the change first. It is confirmed when the arbiter and this node's disk have it. A node that is off catches up.
        vm.args, vm.kernel, vm.initrd, vm.append, state.encryption, backup.to and the keys below api can be changed only at the unix socket.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/SiteChange"}
      responses:
        "200":
          description: The change is confirmed.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/SiteAnswer"}
        "400":
          description: The change is wrong (code wrong_change). Nothing has changed.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why, and whether the change may still take effect.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/restart:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: restart
      tags: [operate]
      summary: Shut the VM down and start it on the same host, with its pending settings
      description: Any node of the pair can be asked. Of the request, only grace and orderly count. It is stored first, and continues if the caller leaves or a node fails.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: The guest runs again.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: The stop or the start has failed; the sentence says which, and why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "503":
          description: The primary's node cannot be reached.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/wait:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: wait
      tags: [operate]
      summary: Whether a copy or another operation is in the way
      description: It answers at once, on any host of the VM. Commands repeat it until busy is absent.
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/WaitRequest"}}}}
      responses:
        "200": {description: The answer., content: {application/json: {schema: {$ref: "#/components/schemas/WaitAnswer"}}}}
        "400": {description: The request is wrong., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "401": {description: Nobody known calls (over TLS)., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "403": {description: The caller may not do this., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "404": {description: There is no such VM., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "409": {description: It has failed., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
  /v1/pairs/{name}/backup/note:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: noteBackup
      tags: [disks]
      summary: Put the end of a backup into the events
      description: colod backup list and newest_backup in the status show it too.
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/BackupNote"}}}}
      responses:
        "200": {description: The answer., content: {application/json: {schema: {type: object}}}}
        "400": {description: The request is wrong., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "401": {description: Nobody known calls (over TLS)., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "403": {description: The caller may not do this., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "404": {description: There is no such VM., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "409": {description: It has failed., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
  /v1/pairs/{name}/reports/export:
    parameters:
      - {$ref: "#/components/parameters/name"}
    get:
      operationId: exportReport
      tags: [reports]
      summary: The divergences on all hosts, as one page
      description: The same as colod report export --format html. This needs the role operate.
      responses:
        "200": {description: The answer., content: {text/html: {schema: {type: string}}}}
        "400": {description: The request is wrong., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "401": {description: Nobody known calls (over TLS)., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "403": {description: The caller may not do this., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "404": {description: There is no such VM., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "409": {description: It has failed., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
  /v1/hosts/{host}/audit:
    parameters:
      - {$ref: "#/components/parameters/host"}
    get:
      operationId: hostAudit
      tags: [look]
      summary: The audit log of any host
      description: It takes the parameters of /v1/audit.
      responses:
        "200": {description: The answer., content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/AuditEntry"}}}}}
        "400": {description: The request is wrong., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "401": {description: Nobody known calls (over TLS)., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "403": {description: The caller may not do this., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "503": {description: That host does not answer., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
  /v1/hosts/{host}/drain:
    parameters:
      - {$ref: "#/components/parameters/host"}
    post:
      operationId: drainHost
      tags: [operate]
      summary: Run colod host drain on any host
      description: The end of the request interrupts it, except with ?detach=true. With ?json=true, the result is that of --json.
      responses:
        "200": {description: The answer., content: {application/x-ndjson: {schema: {$ref: "#/components/schemas/JobAnswer"}}}}
        "400": {description: The request is wrong., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "401": {description: Nobody known calls (over TLS)., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "403": {description: The caller may not do this., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "409": {description: It has failed., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "503": {description: That host does not answer., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
  /v1/hosts/{host}/resume:
    parameters:
      - {$ref: "#/components/parameters/host"}
    post:
      operationId: resumeHost
      tags: [operate]
      summary: Run colod host resume on any host
      description: The end of the request interrupts it, except with ?detach=true. With ?json=true, the result is that of --json.
      responses:
        "200": {description: The answer., content: {application/x-ndjson: {schema: {$ref: "#/components/schemas/JobAnswer"}}}}
        "400": {description: The request is wrong., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "401": {description: Nobody known calls (over TLS)., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "403": {description: The caller may not do this., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "409": {description: It has failed., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "503": {description: That host does not answer., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
  /v1/hosts/{host}/pairs/{name}/reports:
    parameters:
      - {$ref: "#/components/parameters/host"}
      - {$ref: "#/components/parameters/name"}
    get:
      operationId: hostReports
      tags: [reports]
      summary: The reports that any host has written
      description: It takes the parameters of the route without a host. With secrets=hide, the bytes are those of an export.
      responses:
        "200": {description: The answer., content: {application/x-ndjson: {schema: {$ref: "#/components/schemas/Report"}}}}
        "400": {description: The request is wrong., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "401": {description: Nobody known calls (over TLS)., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "403": {description: The caller may not do this., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "404": {description: There is no such VM., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "409": {description: It has failed., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "503": {description: That host does not answer., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
  /v1/hosts/{host}/pairs/{name}/checkpoints:
    parameters:
      - {$ref: "#/components/parameters/host"}
      - {$ref: "#/components/parameters/name"}
    get:
      operationId: hostCheckpoints
      tags: [look]
      summary: The checkpoints that any host has taken
      description: It takes the parameters of the route without a host.
      responses:
        "200": {description: The answer., content: {application/x-ndjson: {schema: {$ref: "#/components/schemas/CheckpointRecord"}}}}
        "400": {description: The request is wrong., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "401": {description: Nobody known calls (over TLS)., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "403": {description: The caller may not do this., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "404": {description: There is no such VM., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "409": {description: It has failed., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "503": {description: That host does not answer., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
  /v1/hosts/{host}/pairs/{name}/backup:
    parameters:
      - {$ref: "#/components/parameters/host"}
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: requestBackup
      tags: [disks]
      summary: Have a host write a backup into backup.to
      description: Under systemd it answers at once, and the events show the result.
      responses:
        "200": {description: The answer., content: {application/x-ndjson: {schema: {$ref: "#/components/schemas/JobAnswer"}}}}
        "400": {description: The request is wrong., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "401": {description: Nobody known calls (over TLS)., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "403": {description: The caller may not do this., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "404": {description: There is no such VM., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "409": {description: It has failed., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "503": {description: That host does not answer., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
  /v1/drain:
    get:
      operationId: drain
      tags: [look]
      summary: Whether this host is drained, and which VMs are to return to it
      responses:
        "200":
          description: The state of this host.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Drain"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
    post:
      operationId: changeDrain
      tags: [operate]
      summary: Make this host refuse VMs, or take them again
      description: It replaces the stored state, and moves no VM. If the host is drained and runs no primary, its secondaries end. colod host drain moves the VMs by switchover, and then repeats this request.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Drain"}
      responses:
        "200":
          description: The state of this host.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Drain"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: A secondary must not end now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/handover:
    post:
      operationId: handOver
      tags: [operate]
      summary: Move the VMs away, because this host shuts down
      description: A guest that runs on this node is given to another node, or shut down if none can take it. From then on the node takes no guest, until colod is started again.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/HandoverRequest"}
      responses:
        "200":
          description: No guest is left that would end with the host.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/NodeStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: A guest is left; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/trial:
    post:
      operationId: beginTrial
      tags: [operate]
      summary: Run a temporary VM on this host and another one
      description: The first line of the body is a TrialRequest. The guest's kernel and its initial file system follow it. Without a question about it (/v1/trial/look) the guest is removed after a minute.
      requestBody:
        content:
          application/octet-stream:
            schema: {type: string, format: binary}
      responses:
        "200":
          description: The guest is being started.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Trial"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
    delete:
      operationId: endTrial
      tags: [operate]
      summary: Remove the VM of the trial from both hosts
      responses:
        "200":
          description: There is none any more.
          content:
            application/json:
              schema: {type: object}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/trial/look:
    post:
      operationId: lookAtTrial
      tags: [operate]
      summary: Get the state of the trial's VM, and let it run for another minute
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/TrialLook"}
      responses:
        "200":
          description: How it is on both nodes.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Trial"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/trial/kill:
    post:
      operationId: killTrial
      tags: [operate]
      summary: Kill the trial's primary, as a failure would
      responses:
        "200":
          description: It has ended.
          content:
            application/json:
              schema: {type: object}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/stop:
    post:
      operationId: stopColod
      tags: [operate]
      summary: Stop this colod
      description: Its guests go on, unprotected, unless with_guests is true, which ends those that speak here; those that speak on another node go on there.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/StopRequest"}
      responses:
        "202":
          description: It is being stopped.
          content:
            application/json:
              schema: {type: object}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/reports:
    parameters:
      - {$ref: "#/components/parameters/name"}
    get:
      operationId: reports
      tags: [reports]
      summary: Reports of divergences
      description: One JSON object a line.
      parameters:
        - {name: since, in: query, description: "how far back - a duration such as 90m or 7d, a time, or all", schema: {type: string}}
        - {name: until, in: query, description: "only those before this time, in the same form", schema: {type: string}}
        - {name: number, in: query, description: "only the report with this number", schema: {type: integer, minimum: 1}}
        - {name: last, in: query, description: "only the last so many", schema: {type: integer, minimum: 1}}
      responses:
        "200":
          description: Reports, oldest first, an object a line.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/Report"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/reports/primary:
    parameters:
      - {$ref: "#/components/parameters/name"}
    get:
      operationId: primaryReports
      tags: [reports]
      summary: Reports of divergences that the primary's host has
      description: Any node of the pair can be asked. It takes the parameters of the route without /primary.
      responses:
        "200":
          description: Reports, oldest first, an object a line.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/Report"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "503":
          description: The primary's node cannot be reached.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/reports/stats:
    parameters:
      - {$ref: "#/components/parameters/name"}
    get:
      operationId: reportStats
      tags: [reports]
      summary: Counts of reports and of uses of tolerances
      responses:
        "200":
          description: The counts.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/ReportStats"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/crashes/{id}/{file}:
    parameters:
      - {$ref: "#/components/parameters/name"}
      - {name: id, in: path, required: true, description: "The id of a crash in the pair's status.", schema: {type: string}}
      - {name: file, in: path, required: true, description: "screen.png exists only for a guest with a screen. Both files need the role operate.", schema: {type: string, enum: [console.log, screen.png]}}
    get:
      operationId: crashFile
      tags: [pairs]
      summary: What the VM's console or screen showed when the VM crashed
      description: Each node keeps the last 5 crashes of its own copy of the guest.
      responses:
        "200":
          description: The end of the console's log, or the picture.
          content:
            text/plain:
              schema: {type: string}
            image/png:
              schema: {type: string, format: binary}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not see the picture.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair, or this node does not keep this file.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/disks/resize:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: resizeDisks
      tags: [disks]
      summary: Give the disks of a running, unprotected VM their configured sizes
      description: >-
        The sizes are those in the configuration of the node that runs the guest. Any node of the pair can be asked. The answer lists the disks
        that were enlarged. Disks of a protected guest grow as soon as both nodes have the new size. With ?poll=true, a refusal is not audited.
      responses:
        "200":
          description: The disks have their configured sizes.
          content:
            application/json:
              schema:
                type: array
                items: {$ref: "#/components/schemas/DiskResized"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "502":
          description: The node that runs the guest cannot be asked.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/exec:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: exec
      tags: [operate]
      summary: Run a command in the VM, through its guest agent
      description: >-
        The first line of the answer has the command's PID. The last line has the result, or says why it is not known.
        The command keeps running if the client closes the connection. Any host of the VM can be asked.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/ExecRequest"}
      responses:
        "200":
          description: One JSON object per line.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/ExecAnswer"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: The caller is not known (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such VM.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: The command was not started; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "503":
          description: The host that runs the VM does not answer. The command may have been started.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/disks/verify:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: verifyDisks
      tags: [disks]
      summary: Compare the disks of both hosts while the VM is protected
      description: >-
        Each line of the answer says how far the comparison is. The last one has the result, or says why there is none. The comparison ends when
        the client closes the connection. Any node of the pair can be asked.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/VerifyRequest"}
      responses:
        "200":
          description: One JSON object a line.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/VerifyAnswer"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "502":
          description: The node that runs the guest cannot be asked.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/disks/repair:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: repairDisks
      tags: [disks]
      summary: Copy the damaged disks of the secondary's host again
      description: >-
        It is answered when the guest is protected again. Until then it is not. Any node of the pair can be asked.
      parameters:
        - {name: overwrite, in: query, description: "true: overwrite the images that the other host has refused to overwrite because it cannot keep them", schema: {type: boolean}}
      responses:
        "200":
          description: The disks were copied, and the guest is protected.
          content:
            application/json:
              schema: {type: object}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "502":
          description: The node that runs the guest cannot be asked.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/snapshots:
    parameters:
      - {$ref: "#/components/parameters/name"}
    get:
      operationId: snapshots
      tags: [disks]
      summary: The snapshots of the VM's disks, the oldest first
      responses:
        "200":
          description: The snapshots.
          content:
            application/json:
              schema: {type: array, items: {$ref: "#/components/schemas/Snapshot"}}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "502":
          description: The node that runs the guest cannot be asked.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
    post:
      operationId: takeSnapshot
      tags: [disks]
      summary: Save what the VM's disks, and its memory if wanted, hold at one moment
      description: >-
        Each line of the answer says how far it is. The last one has the snapshot, or says why there is none. If the client closes the connection
        before, nothing is left of it. Any node of the pair can be asked.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/SnapshotRequest"}
      responses:
        "200":
          description: One JSON object a line.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/SnapshotAnswer"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "502":
          description: The node that runs the guest cannot be asked.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/snapshots/{snapshot}:
    parameters:
      - {$ref: "#/components/parameters/name"}
      - {name: snapshot, in: path, required: true, description: the name of the snapshot, schema: {type: string}}
    delete:
      operationId: deleteSnapshot
      tags: [disks]
      summary: Delete a snapshot from all hosts
      responses:
        "200":
          description: Done.
          content:
            application/json:
              schema: {type: object}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair or snapshot.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "502":
          description: The node that runs the guest cannot be asked.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/snapshots/{snapshot}/disks/{disk}:
    parameters:
      - {$ref: "#/components/parameters/name"}
      - {name: snapshot, in: path, required: true, description: the name of the snapshot, schema: {type: string}}
      - {name: disk, in: path, required: true, description: its place in the configuration, from 0, schema: {type: integer}}
    post:
      operationId: readSnapshot
      tags: [disks]
      summary: Read the image of a disk of a snapshot
      description: >-
        The image is sent without its holes. 8 bytes are the length of the file. Each piece of data follows with its place in the file (8 bytes), its
        length (4 bytes) and its content. Numbers are unsigned and big endian. A piece of length 0 ends the image. colod snapshot clone reads it.
      responses:
        "200":
          description: The image.
          content:
            application/octet-stream: {}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair or snapshot.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "502":
          description: The node that runs the guest cannot be asked.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/snapshots/{snapshot}/rollback:
    parameters:
      - {$ref: "#/components/parameters/name"}
      - {name: snapshot, in: path, required: true, description: the name of the snapshot, schema: {type: string}}
    post:
      operationId: rollback
      tags: [disks]
      summary: Shut the VM down, and start it with the disks of a snapshot, and with its memory if the snapshot has it
      description: >-
        Each line of the answer says how far it is. The last one has the snapshot that the replaced disks have become, or says what went wrong. If the
        client closes the connection before the guest is shut down, nothing changes. Any node of the pair can be asked.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/RollbackRequest"}
      responses:
        "200":
          description: One JSON object a line.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/SnapshotAnswer"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "502":
          description: The node that runs the guest cannot be asked.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/backup:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: backup
      tags: [disks]
      summary: Take a snapshot of the VM's disks, to be read while the VM runs
      description: >-
        The first line of the answer describes the snapshot. The snapshot ends when the client closes the connection. If it ends before, a
        line with the reason follows. Any node of the pair can be asked. colod backup does all of it. A guest that is shut down is read from its images, and its start ends the snapshot.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/BackupRequest"}
      responses:
        "200":
          description: An object a line.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/BackupAnswer"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "502":
          description: The node that runs the guest cannot be asked.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/backup/{id}/read:
    parameters:
      - {$ref: "#/components/parameters/name"}
      - {$ref: "#/components/parameters/id"}
    post:
      operationId: backupRead
      tags: [disks]
      summary: Open an NBD connection to a snapshot
      description: Send the headers "Connection - Upgrade" and "Upgrade - nbd", over HTTP/1.1. The exports are those that the snapshot names.
      responses:
        "101":
          description: NBD follows, read-only.
        "400":
          description: The headers are missing.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair or snapshot.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "502":
          description: The node that runs the guest cannot be asked.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/backup/{id}/progress:
    parameters:
      - {$ref: "#/components/parameters/name"}
      - {$ref: "#/components/parameters/id"}
    post:
      operationId: backupProgress
      tags: [disks]
      summary: Report the progress of a backup, for the status
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/BackupProgress"}
      responses:
        "200":
          description: It is noted.
          content:
            application/json:
              schema: {type: object}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: The snapshot has ended.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "502":
          description: The node that runs the guest cannot be asked.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/backup/{id}/machine:
    parameters:
      - {$ref: "#/components/parameters/name"}
      - {$ref: "#/components/parameters/id"}
    post:
      operationId: backupMachine
      tags: [disks]
      summary: Get the VM's description and UEFI variables for a backup
      responses:
        "200":
          description: They belong to the snapshot.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/BackupMachine"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "502":
          description: The node that runs the guest cannot be asked.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/backup/outcome:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: backupOutcome
      tags: [disks]
      summary: Report how a regular backup has ended, for the status and for messages
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/BackupOutcome"}
      responses:
        "200":
          description: It is noted.
          content:
            application/json:
              schema: {type: object}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/restore/check:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: checkRestore
      tags: [disks]
      summary: Check whether the VM can be restored from a backup
      description: A request without disks only asks for the description.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/RestoreRequest"}
      responses:
        "200":
          description: It can. The answer has its present description.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/BackupMachine"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "502":
          description: The node that runs the guest cannot be asked.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/restore:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: restore
      tags: [disks]
      summary: Shut the VM down, and start it with the disks of a backup
      description: >-
        The body is a RestoreRequest in one line, and then the raw content of each disk: its size (8 bytes), its data as pieces in ascending order,
        and an empty piece. A piece is its offset (8 bytes), its length (4 bytes, at most 1 MiB) and its data. Numbers are big endian. If the body is
        not complete, nothing changes. Any node of the pair can be asked.
      requestBody:
        content:
          application/octet-stream:
            schema: {type: string}
      responses:
        "200":
          description: One JSON object a line, as for a rollback.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/SnapshotAnswer"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "502":
          description: The node that runs the guest cannot be asked.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/record:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: record
      tags: [reports]
      summary: Record both sides of the comparison
      description: The recording holds payload. colod replay runs it again.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/RecordRequest"}
      responses:
        "200":
          description: The recording, as it is made.
          content:
            application/vnd.colod.recording:
              schema: {type: string, format: binary}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/session:
    get:
      operationId: session
      tags: [page]
      summary: The caller's name and role
      responses:
        "200":
          description: The caller; role none if nobody known.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Session"}
    post:
      operationId: signIn
      tags: [page]
      summary: Begin a session with a token
      description: For browsers, over TLS; sets a cookie.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/SignIn"}
      responses:
        "200":
          description: The caller.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Session"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "503":
          description: Too many sessions or scrapes at once.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
    delete:
      operationId: signOut
      tags: [page]
      summary: End the session
      responses:
        "200":
          description: Nobody.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Session"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /:
    get:
      operationId: page
      tags: [page]
      summary: The page
      responses:
        "200":
          description: The file.
          content:
            text/html:
              schema: {type: string}
  /app.js:
    get:
      operationId: script
      tags: [page]
      summary: Its script
      responses:
        "200":
          description: The file.
          content:
            text/javascript:
              schema: {type: string}
  /common.js:
    get:
      operationId: commonScript
      tags: [page]
      summary: What its scripts share
      responses:
        "200": {description: The file., content: {text/javascript: {schema: {type: string}}}}
  /words.js:
    get:
      operationId: wordsScript
      tags: [page]
      summary: Its display of verdicts
      responses:
        "200": {description: The file., content: {text/javascript: {schema: {type: string}}}}
  /events.js:
    get:
      operationId: eventsScript
      tags: [page]
      summary: Its list of events
      responses:
        "200": {description: The file., content: {text/javascript: {schema: {type: string}}}}
  /divergence.js:
    get:
      operationId: divergenceScript
      tags: [page]
      summary: The script that shows one divergence
      responses:
        "200": {description: The file., content: {text/javascript: {schema: {type: string}}}}
  /site.js:
    get:
      operationId: siteScript
      tags: [page]
      summary: Its view of the site
      responses:
        "200": {description: The file., content: {text/javascript: {schema: {type: string}}}}
  /vm.js:
    get:
      operationId: vmScript
      tags: [page]
      summary: Its view of a VM
      responses:
        "200": {description: The file., content: {text/javascript: {schema: {type: string}}}}
  /actions.js:
    get:
      operationId: actionsScript
      tags: [page]
      summary: Its operations
      responses:
        "200": {description: The file., content: {text/javascript: {schema: {type: string}}}}
  /console.html:
    get:
      operationId: consolePage
      tags: [page]
      summary: The page with a serial console
      responses:
        "200": {description: The file., content: {text/html: {schema: {type: string}}}}
  /console.js:
    get:
      operationId: consoleScript
      tags: [page]
      summary: The script of the console
      responses:
        "200": {description: The file., content: {text/javascript: {schema: {type: string}}}}
  /terminal.js:
    get:
      operationId: terminalScript
      tags: [page]
      summary: The terminal of the console
      responses:
        "200": {description: The file., content: {text/javascript: {schema: {type: string}}}}
  /bars.js:
    get:
      operationId: barsScript
      tags: [page]
      summary: Its bars of the causes of divergences
      responses:
        "200": {description: The file., content: {text/javascript: {schema: {type: string}}}}
  /causes.js:
    get:
      operationId: causesScript
      tags: [page]
      summary: The names of the causes of divergences
      responses:
        "200": {description: The file., content: {text/javascript: {schema: {type: string}}}}
  /chart.js:
    get:
      operationId: charts
      tags: [page]
      summary: Its charts
      responses:
        "200":
          description: The file.
          content:
            text/javascript:
              schema: {type: string}
  /screen.html:
    get:
      operationId: screenPage
      tags: [page]
      summary: A VM's screen; parameter VM
      responses:
        "200":
          description: The file.
          content:
            text/html:
              schema: {type: string}
  /screen.js:
    get:
      operationId: screenScript
      tags: [page]
      summary: Its script
      responses:
        "200":
          description: The file.
          content:
            text/javascript:
              schema: {type: string}
  /novnc/:
    get:
      operationId: viewer
      tags: [page]
      summary: Files below this path are those of the host's package novnc
      responses:
        "200":
          description: The file.
          content:
            text/javascript:
              schema: {type: string}
        "404":
          description: The package is not installed.
  /style.css:
    get:
      operationId: style
      tags: [page]
      summary: Its style
      responses:
        "200":
          description: The file.
          content:
            text/css:
              schema: {type: string}
  /icon.svg:
    get:
      operationId: icon
      tags: [page]
      summary: Its icon
      responses:
        "200":
          description: The file.
          content:
            image/svg+xml:
              schema: {type: string}
  # Operations on a pair, made of the table in coordinator/pair/ops.go.
  /v1/pairs/{name}/protect:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: protect
      tags: [operate]
      summary: "Protect the VM now"
      description: "The VM is copied to the other host. Answered when it is protected."
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: Done; the status after it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/checkpoint:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: checkpoint
      tags: [operate]
      summary: "Copy the primary to the secondary now"
      description: "Answered when the checkpoint is done."
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: Done; the status after it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/failover:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: failover
      tags: [operate]
      summary: "Make the other host the primary, as if the primary's QEMU had died"
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: Done; the status after it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/switchover:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: switchover
      tags: [operate]
      summary: "Make the other host the primary, as planned"
      description: "Nothing is lost. The former primary ends afterwards."
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: Done; the status after it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/migrate:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: migrate
      tags: [operate]
      summary: "Give the host target a role"
      description: "Without a role, it gets the one that it does not have."
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: Done; the status after it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/pause:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: pause
      tags: [operate]
      summary: "Pause the VM"
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: Done; the status after it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/cont:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: cont
      tags: [operate]
      summary: "Resume the VM"
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: Done; the status after it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/reboot:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: reboot
      tags: [operate]
      summary: "Reset the VM"
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: Done; the status after it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/stop:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: stop
      tags: [operate]
      summary: "Shut the VM down"
      description: "No host takes over. If the VM still runs after vm.grace, the request fails. If the request names a grace, the VM is killed after that time."
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: Done; the status after it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/delete:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: delete
      tags: [operate]
      summary: "Shut the VM down for good, and remove colod's files about it"
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: Done; the status after it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/start:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: start
      tags: [operate]
      summary: "Start a VM that was shut down"
      description: "With on, also one that was deleted."
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: Done; the status after it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/maintenance:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: maintenance
      tags: [operate]
      summary: "Begin maintenance (on), or end it"
      description: "During maintenance there is no automatic takeover, restart or protection."
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: Done; the status after it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/force:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: force
      tags: [operate]
      summary: "Become the primary without the witness"
      description: "This can make two primaries. Use it only if the witness cannot be reached, and the VM does not run on the other host."
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: Done; the status after it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/pairs/{name}/choose:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: choose
      tags: [operate]
      summary: "Continue with the disks of the host target, after the disks of the hosts have parted"
      description: "The other hosts' disks are overwritten. A VM that runs on another host is shut down first."
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OpRequest"}
      responses:
        "200":
          description: Done; the status after it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PairStatus"}
        "400":
          description: The request is wrong.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401":
          description: Nobody known calls (over TLS).
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "403":
          description: The caller may not do this.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "404":
          description: There is no such pair.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "409":
          description: It cannot be done now; the sentence says why.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
components:
  parameters:
    name: {name: name, in: path, required: true, description: Name of the pair or node., schema: {type: string}}
    host: {name: host, in: path, required: true, description: Name of the host that is to answer., schema: {type: string}}
  securitySchemes:
    token: {type: http, scheme: bearer, description: Made by colod access create. A session's cookie stands for it in browsers.}
    certificate: {type: mutualTLS, description: Made by colod cert client.}
  # What follows is made from the code: go test ./coordinator -run TestOpenAPI -update
  schemas:
    AdoptAnswer:
      type: object
      description: "AdoptAnswer says whether a running QEMU fits the VM's settings, and whether colod has adopted it."
      required: [pair, pid, qemu, tap, fits, misfits, adopted]
      properties:
        pair: {type: string, description: "name of the VM"}
        pid: {type: integer, description: "process ID of QEMU"}
        qemu: {type: string, description: "version of QEMU"}
        tap: {type: string, description: "tap device of the first network card"}
        more_taps: {type: array, items: {type: string}, description: "Tap devices of further network cards."}
        fits: {type: boolean, description: "the QEMU can be adopted"}
        misfits: {type: [array, "null"], items: {$ref: "#/components/schemas/Misfit"}, description: "what prevents the adoption"}
        adopted: {type: boolean}
        warnings: {type: array, items: {type: string}, description: "What works less well than in a QEMU that colod starts."}
        arguments: {type: array, items: {type: string}, description: "QEMU's command-line arguments for this VM, without network device, monitors and name."}
        status: {$ref: "#/components/schemas/PairStatus", description: "the VM's status after the adoption"}
    AdoptRequest:
      type: object
      description: "AdoptRequest asks colod to adopt a running QEMU, which colod has not started, as a VM's primary."
      properties:
        monitor: {type: string, description: "Path of a QMP socket of that QEMU, which no other program uses; if empty, the socket of the QEMU that colod has released on this host."}
        oob: {type: string, description: "path of a second QMP socket, for emergencies"}
        log: {type: string, description: "file with QEMU's messages"}
        check: {type: boolean, description: "only report whether the QEMU fits, and do not adopt it"}
        arguments: {type: boolean, description: "Only return the command-line arguments with which QEMU creates devices that fit."}
    AuditEntry:
      type: object
      description: "AuditEntry says who asked for an operation, and how it ended. The audit log has one entry per line, as a JSON object, in the order in which the operations ended."
      required: [time, node, what, who, outcome, took_ms]
      properties:
        time: {type: string, format: date-time, description: "When the entry was written; the operation began took_ms earlier."}
        node: {type: string, description: "host that wrote the entry"}
        pair: {type: string, description: "name of the VM"}
        what: {type: string, description: "the operation"}
        who: {$ref: "#/components/schemas/AuditWho"}
        args: {type: object, additionalProperties: {}, description: "arguments of the operation"}
        outcome: {type: string, description: "begun, done, failed"}
        error: {type: string}
        took_ms: {type: integer}
    AuditWho:
      type: object
      description: "AuditWho identifies who asked for an operation."
      required: [name]
      properties:
        uid: {type: integer, minimum: 0, description: "User ID of the process that connected to the API's socket, as the kernel reports it."}
        pid: {type: integer, description: "ID of that process"}
        name: {type: string, description: "Name of the user, the certificate or the token; \"colod\" for what colod did automatically."}
    BackupAnswer:
      type: object
      description: "BackupAnswer is one line of the answer to a BackupRequest. The first line has the snapshot. If the snapshot ends before its reader has finished, another line has the reason."
      properties:
        snapshot: {$ref: "#/components/schemas/BackupSnapshot"}
        error: {type: string}
        code: {type: string, description: "code of the error: temporary, or absent"}
    BackupDisk:
      type: object
      description: "BackupDisk is one disk of a snapshot."
      required: [disk, size, export]
      properties:
        disk: {type: integer, description: "index of the disk"}
        size: {type: integer, description: "size that the VM sees, in bytes"}
        export: {type: string, description: "name of the disk in the NBD connection"}
    BackupMachine:
      type: object
      description: "BackupMachine is what a backup holds of a VM besides its disks."
      required: [config]
      properties:
        config: {type: string, description: "The VM's description: JSON with the keys of colod.yaml."}
        variables: {type: string, contentEncoding: base64, description: "the VM's UEFI variables"}
        cdroms: {type: object, additionalProperties: {type: string, contentEncoding: base64}, description: "The contents of the VM's small CD images, such as the one for cloud-init, by their paths."}
        description: {type: string, description: "Value of the VM's key description, which config lacks."}
        no_images: {type: boolean, description: "In the answer to a check: the VM does not run, and its images are missing or empty."}
    BackupNote:
      type: object
      description: "BackupNote is how a backup has ended, as its command reports it for the timeline."
      required: [path]
      properties:
        path: {type: string, description: "Path of the backup's first image, or where the backup was to be stored."}
        error: {type: string, description: "why the backup has failed"}
        pruned: {type: array, items: {type: string}, description: "Directories of older backups that were deleted for this backup."}
    BackupOutcome:
      type: object
      description: "BackupOutcome is how a regular backup of a VM has ended."
      required: [time, path]
      properties:
        time: {type: string, format: date-time, description: "when the backup ended"}
        path: {type: string, description: "Path of the backup, or of the directory in which it was to be made."}
        error: {type: string, description: "why the backup has failed"}
        node: {type: string, description: "host on which the backup was made; colod fills this in"}
    BackupProgress:
      type: object
      description: "BackupProgress is the progress that the reader of a snapshot reports, for the VM's status."
      required: [disk, phase, done, total]
      properties:
        disk: {type: integer, description: "index of the disk"}
        phase: {type: string, description: "Copying or checking; at the end complete or failed, for the audit log."}
        done: {type: integer, description: "bytes"}
        total: {type: integer, description: "bytes"}
        error: {type: string, description: "Why the backup has failed."}
    BackupRequest:
      type: object
      description: "BackupRequest asks for a snapshot of a VM's disks, to be read while the VM runs."
      properties:
        no_freeze: {type: boolean, description: "Take the snapshot without asking the guest agent to freeze the file systems for a moment."}
    BackupSnapshot:
      type: object
      description: "BackupSnapshot is what the disks of a VM held at one instant. The snapshot exists as long as the HTTP response that announced it stays open."
      required: [id, pair, node, time, frozen, disks]
      properties:
        id: {type: string}
        pair: {type: string, description: "name of the VM"}
        node: {type: string, description: "host that runs the VM"}
        time: {type: string, format: date-time, description: "when the snapshot was taken"}
        frozen: {type: boolean, description: "the guest agent had frozen the VM's file systems"}
        note: {type: string, description: "why the file systems were not frozen"}
        disks: {type: [array, "null"], items: {$ref: "#/components/schemas/BackupDisk"}}
        machine: {type: boolean, description: "The host can also supply the VM's description and UEFI variables for this snapshot."}
        stopped: {type: string, description: "Present if the VM is shut down; two snapshots have the same value if the disks have not changed between them."}
    BackupStatus:
      type: object
      description: "BackupStatus is a backup under way."
      required: [since, disk, phase, done, total]
      properties:
        since: {type: string, format: date-time}
        disk: {type: integer, description: "index of the disk"}
        phase: {type: string, description: "Copying or checking; at the end complete or failed, for the audit log."}
        done: {type: integer, description: "bytes"}
        total: {type: integer, description: "bytes"}
        error: {type: string, description: "Why the backup has failed."}
        rate: {type: integer, description: "bytes per second, over the last half minute"}
        left_s: {type: integer, description: "Seconds that the rest of the copy takes at the present rate."}
        stalled_s: {type: integer, description: "Seconds without progress, if there are ten or more; rate is then absent."}
    Bytes:
      type: object
      description: "Bytes are both sides' bytes around the first difference."
      required: [payload, at]
      properties:
        payload: {type: string, description: "full, redact or none"}
        at: {type: integer, description: "offset of the first difference"}
        primary: {type: string}
        secondary: {type: string}
        different: {type: array, items: {type: array, minItems: 2, maxItems: 2, items: {type: integer}}, description: "Different are the ranges [from, to) that differ; computed before anything was redacted. The last one goes on to the end when there were too many."}
        secrets: {type: array, items: {type: array, minItems: 2, maxItems: 2, items: {type: integer}}, description: "Secrets are the ranges that hold cookies, queries and passwords. Only some stored reports have them."}
    CardStatus:
      type: object
      description: "CardStatus is one of several network cards of a VM."
      required: [mac, tap, bridge, released, divergences, path]
      properties:
        mac: {type: string}
        tap: {type: string}
        bridge: {type: string}
        released: {$ref: "#/components/schemas/Released"}
        divergences: {type: integer, minimum: 0}
        path: {$ref: "#/components/schemas/PathInfo"}
    Cause:
      type: object
      description: "Cause says in words what differs."
      required: [kind, title, advice, sure]
      properties:
        kind: {type: string, description: "one of Kinds"}
        title: {type: string, description: "a short phrase"}
        field: {type: string, description: "Field names what differs within the protocol, such as a header's or a JSON member's name. It comes from the payload."}
        advice: {type: string}
        sure: {type: boolean, description: "Sure says that the comparison or the structure of a protocol proves it; else it is the likeliest explanation."}
        encoding: {type: string, description: "Encoding is set if the difference is in a compressed HTTP body: gzip, deflate, br or zstd."}
    Checkpoint:
      type: object
      description: "Checkpoint is what healed a divergence, and what it cost."
      required: [number, stop_ms, cost_ms, bytes, delay_ms, reasons, shared_by]
      properties:
        number: {type: integer, minimum: 0}
        stop_ms: {type: number, description: "how long the VM was paused"}
        cost_ms: {type: number, description: "from the request to the release of what it covers"}
        bytes: {type: integer, minimum: 0, description: "state sent"}
        delay_ms: {type: number, description: "from the divergence to the request"}
        reasons: {type: [array, "null"], items: {type: string}, description: "all that asked for it"}
        shared_by: {type: integer, description: "divergences that it healed; the cost is shared by them"}
    CheckpointRecord:
      type: object
      description: "CheckpointRecord is one checkpoint that this host took as the primary. Times are in milliseconds."
      required: [n, time, reasons, buffer_ms, request_ms, transfer_ms, load_ms, release_ms, stop_ms, delay_ms, longest_ms, frames, output, bytes]
      properties:
        n: {type: integer, minimum: 0, description: "number of the checkpoint since colod started"}
        time: {type: string, format: date-time, description: "when the checkpoint was requested"}
        reasons: {type: [array, "null"], items: {type: string}, description: "all reasons for which it was requested"}
        buffer_ms: {type: number, description: "How long the oldest output had waited before the request."}
        request_ms: {type: number, description: "time from the request until the VM is paused"}
        transfer_ms: {type: number, description: "Time from the pause until the secondary's host has all of the VM's state."}
        load_ms: {type: number, description: "Time from the end of the transfer until the VM resumes; 0 if it has resumed already."}
        release_ms: {type: number, description: "Time from the end of the load phase until the waiting output is sent."}
        stop_ms: {type: number, description: "How long the VM was paused: transfer_ms plus load_ms, unless it ran ahead (see ahead_ms)."}
        delay_ms: {type: number, description: "Sum of the five phases from buffer_ms to release_ms: how long output waited that was already held at the request."}
        longest_ms: {type: number, description: "the longest wait of any frame; 0 if no frame waited"}
        ahead_ms: {type: number, description: "How long the VM ran before the secondary had loaded the state; its new output and its disk writes waited meanwhile."}
        frames: {type: integer, minimum: 0, description: "frames of the VM's output that the checkpoint released"}
        output: {type: integer, minimum: 0, description: "size of these frames, in bytes"}
        bytes: {type: integer, minimum: 0, description: "bytes of the VM's state that were sent"}
        wire_bytes: {type: integer, minimum: 0, description: "Bytes that the state took on the network between the hosts; absent unless state.differences is set."}
        equal_bytes: {type: integer, minimum: 0, description: "Bytes of the state that were not sent, because the secondary had the same pages already."}
        zero_pages: {type: integer, minimum: 0, description: "Number of pages in the state that hold only zeros. Each is only nine bytes of the state, but takes time. If state.encryption is plain, these pages may not be counted."}
        slowed: {type: boolean, description: "The VM changed its memory so fast that checkpoint.max_pause decided the interval since the previous checkpoint."}
        relaxed: {type: boolean, description: "The interval since the previous checkpoint was longer than checkpoint.max_pause required, because of checkpoint.max_slowdown_percent."}
    Checkpoints:
      type: object
      description: "Checkpoints counts the checkpoints that this host has taken as the primary, since colod started."
      required: [count, reasons, pause_ms, cost_ms, bytes]
      properties:
        count: {type: integer, minimum: 0}
        reasons: {type: [object, "null"], additionalProperties: {type: integer, minimum: 0}, description: "Number of checkpoints by reason; a checkpoint may have several reasons."}
        pause_ms: {$ref: "#/components/schemas/Quantiles", description: "The pause as clients notice it, from the request of a checkpoint to the release of output, over the last 4096 checkpoints."}
        cost_ms: {type: number, description: "Moving average of the time from the request of a checkpoint to the release of output."}
        bytes: {type: integer, minimum: 0, description: "bytes of the VM's state that were sent, without the first copy"}
        stop_ms: {$ref: "#/components/schemas/Quantiles", description: "How long checkpoints paused the VM itself, since colod started."}
        phases_ms: {type: object, additionalProperties: {$ref: "#/components/schemas/Quantiles"}, description: "Durations of the consecutive phases buffer, request, transfer, load and release, and of their sum, delay; since colod started."}
        last: {$ref: "#/components/schemas/CheckpointRecord"}
        max_pause_ms: {type: number, description: "The value of checkpoint.max_pause."}
        slowed_percent: {type: integer, description: "Share of the time that checkpoints take at present, if the VM changes its memory so fast that checkpoint.max_pause decides their interval."}
        recent: {type: integer, description: "Number of checkpoints in the last minute, counting at least the newest checkpoint and at most 1024; absent unless the VM is protected."}
        missed: {type: integer, description: "How many of the recent checkpoints took longer than checkpoint.max_pause, from the request until output flowed again."}
        missed_longest_ms: {type: number, description: "The longest pause of the checkpoints that missed counts."}
        missed_advice: {type: string, description: "The cause of that longest pause, and what would help, as a text for people."}
    Cluster:
      type: object
      description: "Cluster is what one host knows of all hosts and VMs."
      required: [node, source, nodes, pairs]
      properties:
        node: {type: string, description: "host that answers"}
        source: {type: string, description: "\"registry\" if the data are what all hosts have written to etcd, or \"links\" if they are what the connected hosts have reported."}
        nodes: {type: [array, "null"], items: {$ref: "#/components/schemas/ClusterNode"}}
        pairs: {type: [array, "null"], items: {$ref: "#/components/schemas/Pair"}}
        site_hosts: {type: array, items: {type: string}, description: "Hosts that the site must not cut off, also those that the registry lacks. Absent if the answering host was removed."}
        problem: {type: string, description: "Why the source is not the registry, although the site has a registry."}
    ClusterNode:
      type: object
      description: "ClusterNode is one host, as the answering host sees it."
      required: [name, address, boot, updated, linked, up]
      properties:
        name: {type: string}
        address: {type: string, description: "where other hosts reach it, host:port"}
        paths: {type: array, items: {type: string}, description: "its addresses on further networks"}
        boot: {type: integer, minimum: 0, description: "identifies this run of colod"}
        updated: {type: string, format: date-time}
        colod: {type: string, description: "version"}
        domain: {type: string, description: "failure domain: hosts with the same one may fail together"}
        qemu: {type: string, description: "version"}
        accel: {type: array, items: {type: string}, description: "kvm, tcg"}
        cpu: {type: string, description: "model name of the host"}
        cpus: {type: integer}
        cpu_flags: {type: array, items: {type: string}, description: "as in /proc/cpuinfo"}
        machines: {type: array, items: {type: string}, description: "QEMU machine types"}
        models: {type: array, items: {type: string}, description: "QEMU CPU models"}
        guest_cpus: {type: array, items: {type: string}, description: "CPU models, of those that colod chooses from, that VMs can have there"}
        mem_total: {type: integer, minimum: 0, description: "bytes"}
        mem_free: {type: integer, minimum: 0, description: "bytes available for VMs"}
        mem_short: {type: boolean, description: "programs there wait for memory, or soon will"}
        pairs: {type: array, items: {type: string}, description: "the VMs in which the host takes part"}
        running: {type: integer, description: "number of QEMUs there"}
        spare: {type: boolean, description: "takes secondaries of VMs that do not list it"}
        spare_env: {type: array, items: {type: string}, description: "names of the variables that a spare host sets for the QEMU of other hosts' VMs"}
        guest_cpu_flags: {type: array, items: {type: string}, description: "GuestFlags are QEMU's flags against speculation attacks that a VM can have there."}
        maintenance: {type: string, description: "Maintenance is why the host takes no VMs at present; \"\" = it takes VMs."}
        answers: {type: array, items: {type: string}, description: "Answers lists the features that the host announces to the other hosts."}
        linked: {type: boolean, description: "This host may connect with the answering host."}
        up: {type: boolean, description: "This host is the answering host, or is connected with it."}
        link_paths: {type: array, items: {$ref: "#/components/schemas/PeerPath"}, description: "Network paths from the answering host to this host."}
    ConfigChange:
      type: object
      description: "ConfigChange is one difference between the configuration file and the running daemon."
      required: [kind, applied]
      properties:
        pair: {type: string, description: "name of the VM; absent for keys of the host"}
        kind: {type: string, description: "added, changed, removed, pending, conflict"}
        keys: {type: array, items: {type: string}, description: "keys that have changed"}
        applied: {type: boolean}
        reason: {type: string, description: "why the change is not applied, and what to do"}
        new_secondary: {type: string, description: "Why the VM is unprotected until it has been copied again; absent if it keeps its protection."}
    Cost:
      type: object
      description: "Cost is what protection has cost a VM lately, on average."
      required: [seconds, paused, waiting, checkpoints, wire]
      properties:
        seconds: {type: integer, description: "length of the measured period, at most 60"}
        paused: {type: number, description: "Share of the time in which checkpoints paused the VM, from 0 to 1."}
        waiting: {type: number, description: "Share of the time from the request of a checkpoint to the release of the output; includes the pause."}
        checkpoints: {type: number, description: "per second"}
        wire: {type: number, description: "Bytes per second between the hosts: memory, disk writes, input and comparison."}
        memory: {type: integer, minimum: 0, description: "Bytes that the secondary may need on its host: the VM's memory, and room for a checkpoint that is being received."}
    Crash:
      type: object
      description: "Crash is a crash of a VM's operating system. The host keeps the end of the console's log and, if the VM has a screen, a screenshot."
      required: [id, time, kind, what, dir]
      properties:
        id: {type: string}
        time: {type: string, format: date-time}
        kind: {type: string, description: "panic, dump (a panic with a dump of the VM's memory) or hang."}
        what: {type: string, description: "the kind of crash, as a sentence"}
        dir: {type: string, description: "Directory on the host that has console.log and screen.png."}
        screen: {type: boolean, description: "there is a screenshot"}
    Difference:
      type: object
      description: "Difference is a key in which the hosts' configuration files differ."
      required: [key, values]
      properties:
        pair: {type: string, description: "name of the VM"}
        key: {type: string}
        values: {type: [object, "null"], additionalProperties: {type: string}, description: "the key's value, by host"}
    DiskCopied:
      type: object
      description: "DiskCopied describes a completed copy of a VM's disks to the other host."
      required: [bytes, took_ms, changes, compared]
      properties:
        bytes: {type: integer, minimum: 0, description: "bytes sent"}
        took_ms: {type: integer, description: "milliseconds"}
        changes: {type: boolean, description: "Only the parts that had changed, or that differed, were copied."}
        compared: {type: boolean, description: "the disks were compared to find these parts"}
        partly: {type: boolean, description: "Only the regions that may have changed were compared; the full comparison follows in the background."}
        read_bytes: {type: integer, minimum: 0, description: "Bytes of its disks that the primary's host has read to compare and to copy them; the other host reads the compared part too."}
    DiskCopy:
      type: object
      description: "DiskCopy is the progress of copying or comparing a disk."
      required: [disk, done, total, changes]
      properties:
        disk: {type: integer, description: "index of the disk"}
        done: {type: integer, description: "bytes"}
        total: {type: integer, description: "bytes; grows while the VM writes"}
        changes: {type: boolean, description: "only what has changed is copied"}
        comparing: {type: boolean, description: "Nothing is copied yet, because both hosts are still finding out what differs."}
        rate: {type: integer, description: "bytes per second, over the last half minute"}
        left_s: {type: integer, description: "Seconds that the rest of the copy takes at the present rate."}
        stalled_s: {type: integer, description: "Seconds without progress, if there are ten or more; rate is then absent."}
        background: {type: boolean, description: "colod has begun this comparison itself. A request for a comparison takes its place."}
    DiskFault:
      type: object
      description: "DiskFault is the newest disk error that QEMU has reported on this host."
      required: [disk, write, text, at]
      properties:
        disk: {type: integer, description: "index of the disk; -1 if it is not known"}
        write: {type: boolean, description: "true if a write failed, false if a read or a flush failed"}
        text: {type: string}
        at: {type: string, format: date-time}
        stopped: {type: string, description: "A text that says that the VM is paused because of the error, and how to resume it; absent if the VM runs."}
    DiskPart:
      type: object
      description: "DiskPart is a part of a disk."
      required: [disk, offset, length]
      properties:
        disk: {type: integer, description: "index of the disk in the configuration, from 0"}
        offset: {type: integer}
        length: {type: integer}
    DiskResized:
      type: object
      description: "DiskResized is a disk that was enlarged while the VM runs. Sizes are in bytes."
      required: [disk, from, to]
      properties:
        disk: {type: integer, description: "index of the disk in the configuration, from 0"}
        from: {type: integer, description: "former size"}
        to: {type: integer, description: "new size"}
    DiskStatus:
      type: object
      description: "DiskStatus is the condition of a VM's disks, and of their replication to the other host."
      required: [out, in]
      properties:
        out: {type: integer, minimum: 0, description: "bytes from the primary's QEMU to the secondary's"}
        in: {type: integer, minimum: 0, description: "bytes from the secondary's QEMU to the primary's"}
        early_writes: {type: integer, minimum: 0, description: "Writes that the primary's host has confirmed to the VM before the other host had them, since the last copy of the disks."}
        copying: {$ref: "#/components/schemas/DiskCopy", description: "Copy of the disks that is under way on the primary's host."}
        copied: {$ref: "#/components/schemas/DiskCopied", description: "The last copy of the disks from this host to another host, since colod started."}
        fault: {$ref: "#/components/schemas/DiskFault", description: "The newest disk error that QEMU has reported on this host, since colod started."}
        verifying: {$ref: "#/components/schemas/DiskCopy", description: "Progress of a comparison of the disks on both hosts."}
        verified: {$ref: "#/components/schemas/DisksVerified", description: "Result of the last such comparison on this host."}
        damaged: {type: string, description: "Which host's disks are damaged, and how; absent if no damage is known."}
        parted: {type: string, description: "Which hosts have disks with writes that the other hosts lack, and how to choose between them."}
        one_copy: {type: string, description: "A text that is present if the VM is shut down and only one host has its disks."}
        kept: {type: array, items: {$ref: "#/components/schemas/KeptImage"}, description: "Images that this host has renamed, because a copy would have overwritten them."}
        only_here: {type: array, items: {$ref: "#/components/schemas/KeptImage"}, description: "The other data of the VM that only this host may have."}
    DisksVerified:
      type: object
      description: "DisksVerified is the result of comparing a protected VM's disks on both hosts. Sizes and offsets are in bytes."
      required: [time, took_ms, primary, secondary, compared, equal]
      properties:
        time: {type: string, format: date-time, description: "when the comparison ended"}
        took_ms: {type: integer, description: "milliseconds"}
        primary: {type: string, description: "host that ran the primary"}
        secondary: {type: string, description: "host whose disks were compared with the primary's"}
        compared: {type: integer, description: "bytes that were compared"}
        equal: {type: boolean}
        differs: {type: integer, description: "Bytes that differ, counted in whole blocks of 64 KiB."}
        parts: {type: array, items: {$ref: "#/components/schemas/DiskPart"}, description: "the first parts that differ"}
        busy: {type: integer, description: "Bytes that could not be compared, because the VM was writing them at each attempt."}
        unread: {type: integer, description: "bytes that cannot be read on the primary's host"}
        partly: {type: boolean, description: "A disk differs in so many places that the rest of it was not compared."}
    DivergenceInfo:
      type: object
      description: "DivergenceInfo is one divergence: the first difference between the output of a VM's two copies."
      required: [reason, flow, epoch, exact, position, frame_offset]
      properties:
        reason: {type: string}
        flow: {type: string}
        epoch: {type: integer, minimum: 0}
        exact: {type: boolean, description: "position and frame_offset are valid"}
        position: {type: integer, minimum: 0, description: "Position of the first difference in the stream; for a datagram, its offset within the compared bytes."}
        frame_offset: {type: integer, description: "Offset of the first differing byte in the primary's Ethernet frame."}
        primary: {type: string, description: "The primary's bytes from position on, in hexadecimal."}
        secondary: {type: string, description: "The secondary's bytes from position on, in hexadecimal."}
        detail: {type: string}
    Divergences:
      type: object
      description: "Divergences counts the differences between the output of the primary and that of the secondary."
      required: [count, by_reason]
      properties:
        count: {type: integer, minimum: 0}
        by_reason: {type: [object, "null"], additionalProperties: {type: integer, minimum: 0}}
        last: {$ref: "#/components/schemas/DivergenceInfo"}
    Drain:
      type: object
      description: "DrainState is what a host keeps from colod host drain until colod host resume has finished."
      required: [drained]
      properties:
        drained: {type: boolean, description: "Drained says that the host takes no VM and no secondary."}
        primaries: {type: array, items: {type: string}, description: "Primaries are the VMs that ran on the host, and that are to return."}
        secondaries: {type: array, items: {type: string}, description: "Secondaries are the VMs whose secondary was on the host."}
        unsaved: {type: string, description: "Unsaved says why the state is not on the host's disk, so that a restart would lose it. Requests need not have it."}
    Entry:
      type: object
      description: "Entry is one thing that happened at the site. Its sentence consists of the field what, followed by the field rest."
      required: [id, order, time, host, kind, level, what, rest]
      properties:
        id: {type: string}
        order: {type: integer, description: "Number by which entries are sorted; an effect follows its cause even if the hosts' clocks differ."}
        time: {type: string, format: date-time}
        host: {type: string, description: "host that wrote the entry"}
        vm: {type: string, description: "Name of the VM; absent in entries about hosts, the witness, and settings of the whole site."}
        about: {type: string, description: "The host that became unreachable or has returned, or \"the witness\". For a start or a move, the host that had the VM."}
        kind: {type: string, description: "What happened: moved, recovered, started, restarted, protected, unprotected, stopped, note, and so on. More kinds may be added."}
        cause: {type: string, description: "Why it happened, such as request, host-lost or qemu-ended; absent if that is not known."}
        level: {type: string, description: "info, or warning if a fault caused what happened"}
        waited_ms: {type: integer, description: "How long no output left the VM; absent if that was not measured. It counts from the lost host's last heartbeat, or from the moment when the primary gave the VM up. A client that has to retransmit may wait longer."}
        down_ms: {type: integer, description: "How long the VM, the host or the witness was unavailable; for a VM, this includes its shutdown but not its boot. It is right only if the hosts' clocks agree."}
        path: {type: string, description: "path of a backup, on the host that wrote the entry"}
        pruned: {type: array, items: {type: string}, description: "Directories of older backups that were deleted for this backup."}
        what: {type: string, description: "First part of the sentence, such as \"web1 moved to b\"; a reader may add the time, in its own zone."}
        rest: {type: string, description: "Rest of the sentence, such as \", because a stopped answering. Clients waited 0.4 s.\""}
        replaces: {type: array, items: {type: string}, description: "IDs of the entries for single steps that this entry sums up; those entries are no longer listed."}
    Error:
      type: object
      description: "Error is the body of an answer that reports a failure."
      required: [error]
      properties:
        error: {type: string}
        code: {type: string, description: "Kind of the error, for programs: temporary or no_disks in some refusals of a backup, or wrong_change for a mistake in a SiteChange."}
    Event:
      type: object
      description: "Event is one change of a VM's state on this host."
      required: [id, time, pair, from, state, role, generation, reason]
      properties:
        id: {type: integer, minimum: 0, description: "grows with each event, even across restarts of colod"}
        time: {type: string, format: date-time}
        pair: {type: string, description: "name of the VM"}
        from: {type: string, description: "the VM's former state"}
        state: {type: string, description: "the VM's new state"}
        role: {type: string}
        generation: {type: integer, minimum: 0}
        reason: {type: string}
        routine: {type: boolean, description: "The event is the begin or end of a checkpoint; such events are not stored."}
    ExecAnswer:
      type: object
      description: "ExecAnswer is one line of the answer to an ExecRequest. The line with the PID says that the command has started. The last line has the result, or says why it is not known."
      properties:
        pid: {type: integer, description: "of the command in the VM"}
        result: {$ref: "#/components/schemas/ExecResult"}
        error: {type: string}
    ExecRequest:
      type: object
      description: "ExecRequest asks a VM's guest agent to run a command."
      properties:
        command: {type: [array, "null"], items: {type: string}, description: "The program and its arguments; no shell reads them."}
        stdin: {type: string, contentEncoding: base64, description: "standard input, at most 1 MiB"}
    ExecResult:
      type: object
      description: "ExecResult is how a command in a VM has ended."
      required: [exit_code, stdout, stderr, truncated]
      properties:
        exit_code: {type: integer, description: "Exit status of the program; 128 plus the signal if a signal has ended it."}
        signal: {type: integer, description: "Signal that has ended the program, or the exception in Windows."}
        stdout: {type: string, contentEncoding: base64}
        stderr: {type: string, contentEncoding: base64}
        truncated: {type: boolean, description: "One of the two outputs has reached 16 MiB, and the guest agent has dropped the rest."}
    Fallback:
      type: object
      description: "Fallback is a way in which colod works slower or weaker at present than its manual says."
      required: [name, effect, cause, fix, since]
      properties:
        name: {type: string, description: "stable; see docs/reference/fallbacks.md"}
        node: {type: string, description: "the other host of the VM, if the fallback is there"}
        effect: {type: string, description: "what is off"}
        cause: {type: string}
        fix: {type: string}
        since: {type: string, format: date-time}
    FileSystem:
      type: object
      description: "FileSystem is the space on one file system of a host."
      required: [path, size, free]
      properties:
        path: {type: string, description: "path of a directory on the file system"}
        size: {type: integer, minimum: 0, description: "bytes"}
        free: {type: integer, minimum: 0, description: "bytes"}
    Flow:
      type: object
      description: "Flow names a connection, from the VM's side."
      required: [kind]
      properties:
        kind: {type: string, description: "tcp, udp, icmp, nd, arp, group, fragment, ip, other; empty when no flow is concerned"}
        guest: {type: string}
        guest_port: {type: integer, minimum: 0}
        peer: {type: string}
        peer_port: {type: integer, minimum: 0}
        ether: {type: integer, minimum: 0}
        protocol: {type: integer, minimum: 0, description: "of IP"}
        vlan: {type: integer, minimum: 0, description: "4096 + the inner tag's number, and the same of the outer one times 65536"}
        service: {type: string, description: "name of the well-known port"}
        outgoing: {type: boolean, description: "Outgoing says that the VM is the client of the connection."}
        text: {type: string}
    GuestClock:
      type: object
      description: "GuestClock is the VM's clock compared with its host's."
      required: [set]
      properties:
        lag_ms: {type: number, description: "How far the VM's clock is behind; negative if it is ahead, and absent if that is not known."}
        set: {type: integer, minimum: 0, description: "how often colod has set the clock forward"}
        problem: {type: string, description: "why the clock cannot be read or set"}
        answered: {type: string, format: date-time, description: "When the guest agent last reported the time."}
    GuestDetails:
      type: object
      description: "GuestDetails is what one host keeps on disk about a VM."
      required: [node, reports, causes, snapshots]
      properties:
        node: {type: string, description: "name of the host"}
        reports: {type: [array, "null"], items: {$ref: "#/components/schemas/Report"}, description: "The last 50 divergence reports, oldest first, without the bytes that the VM sent."}
        causes: {type: [object, "null"], additionalProperties: {type: integer, minimum: 0}, description: "Number of divergences by cause, since colod started."}
        by_service: {type: array, items: {$ref: "#/components/schemas/ServiceCause"}, description: "The causes of the last 500 divergence reports in each service; only with by_service=true."}
        snapshots: {type: [array, "null"], items: {$ref: "#/components/schemas/Snapshot"}}
        no_snapshots: {type: string, description: "Why the snapshots cannot be listed."}
        settings: {type: object, additionalProperties: {type: string}, description: "All keys of the VM, with the values in force on this host; the values of vm.env and fencing.command are hidden."}
    GuestMachine:
      type: object
      description: "GuestMachine is the virtual hardware of a VM."
      required: [nodes, memory, smp, disks, cards]
      properties:
        nodes: {type: [array, "null"], items: {type: string}, description: "hosts that the VM's description lists"}
        memory: {type: integer, minimum: 0, description: "bytes"}
        smp: {type: integer, description: "processors"}
        disks: {type: [array, "null"], items: {$ref: "#/components/schemas/MachineDisk"}}
        cards: {type: [array, "null"], items: {$ref: "#/components/schemas/MachineCard"}}
    GuestSize:
      type: object
      description: "GuestSize is how much memory and how many processors the VM has, or had last, and what this host's configuration says. The host that starts a VM decides."
      required: [memory, smp, config_memory, config_smp, next_memory, next_smp]
      properties:
        memory: {type: integer, description: "bytes"}
        smp: {type: integer, description: "processors"}
        config_memory: {type: integer, description: "memory in this host's configuration, in bytes"}
        config_smp: {type: integer, description: "processors in this host's configuration"}
        next_memory: {type: integer, description: "Bytes of memory that the VM gets if this host starts it."}
        next_smp: {type: integer, description: "processors that the VM gets if this host starts it"}
    HandoverRequest:
      type: object
      description: "HandoverRequest asks colod to prepare for the shutdown of its host."
      properties:
        within: {type: string, description: "how long the preparation may take, such as 5m"}
    Issue:
      type: object
      description: "Issue is one thing that needs attention."
      required: [code, level, why]
      properties:
        code: {type: string, description: "Stable name of the issue: the code of a verdict, the name of an alert, or another code from docs/reference/verdicts.md."}
        level: {type: string, description: "notice, warning or critical"}
        why: {type: string}
        advice: {type: string}
        vm: {type: string, description: "VM that the issue concerns"}
        host: {type: string, description: "host that has found the issue"}
        key: {type: string, description: "distinguishes issues with the same code"}
    JobAnswer:
      type: object
      description: "JobAnswer is one line of the answer of a host that runs a command. The last one has the result or the error."
      properties:
        progress: {$ref: "#/components/schemas/JobStep"}
        result: {type: string, description: "what the command has printed"}
        error: {type: string}
    JobStep:
      type: object
      description: "JobStep is a line of a command's progress."
      required: [what]
      properties:
        what: {type: string}
    KeptImage:
      type: object
      description: "KeptImage is a file that may hold data which the VM's present disk lacks. colod never deletes one that has no kind."
      required: [host, disk, path, image, reason, written]
      properties:
        kind: {type: string, description: "Absent under kept. Otherwise former, differing, unfinished, newest, snapshot or backups."}
        host: {type: string}
        disk: {type: integer}
        path: {type: string, description: "present path of the image"}
        image: {type: string, description: "path of the image before it was renamed"}
        reason: {type: string, description: "why the image was kept"}
        written: {type: string, format: date-time, description: "when the image was last changed"}
        since: {type: string, format: date-time, description: "when it was renamed, if that is known"}
    MachineCard:
      type: object
      description: "MachineCard is a network card of a VM."
      required: [mac, bridge]
      properties:
        mac: {type: string}
        bridge: {type: string}
        ips: {type: array, items: {type: string}, description: "Addresses seen in the VM's traffic, or reported by the guest agent."}
    MachineDisk:
      type: object
      description: "MachineDisk is a disk of a VM."
      required: [path, size, kind]
      properties:
        path: {type: string}
        size: {type: integer, description: "size that the VM sees, in bytes"}
        kind: {type: string, description: "replicated or shared"}
    MaintenanceInfo:
      type: object
      description: "MaintenanceInfo says why and since when a VM is in maintenance."
      required: [why, since]
      properties:
        why: {type: string}
        since: {type: string, format: date-time}
    MemoryCopied:
      type: object
      description: "MemoryCopied describes a completed copy of a VM's memory."
      required: [bytes, took_ms, slowed_ms]
      properties:
        bytes: {type: integer, minimum: 0, description: "bytes sent"}
        took_ms: {type: integer, description: "milliseconds"}
        slowed_ms: {type: integer, description: "Milliseconds of processor time that were withheld from each of the VM's processors."}
    MemoryCopy:
      type: object
      description: "MemoryCopy is the progress of copying a VM's memory. The remaining time (left_s) is absent while the VM changes its memory as fast as the memory is sent."
      required: [done, total]
      properties:
        done: {type: integer, description: "Bytes that the other host has; the number falls when the VM changes them again."}
        total: {type: integer, description: "bytes"}
        rate: {type: integer, description: "bytes per second, over the last half minute"}
        left_s: {type: integer, description: "Seconds that the rest of the copy takes at the present rate."}
        stalled_s: {type: integer, description: "Seconds without progress, if there are ten or more; rate is then absent."}
        changes: {type: integer, description: "bytes per second that the VM changes"}
        slowed_percent: {type: integer, description: "Share of the VM's processor time that is withheld until the copy ends, because the VM changes its memory faster than the network carries it."}
    MemoryStatus:
      type: object
      description: "MemoryStatus describes the first copy of a VM's memory to the other host, and how much that copy slows the VM."
      properties:
        copying: {$ref: "#/components/schemas/MemoryCopy", description: "Copy of the memory that is under way on the primary's host."}
        copied: {$ref: "#/components/schemas/MemoryCopied", description: "The last copy of the memory from this host to another host, since colod started."}
    Misfit:
      type: object
      description: "Misfit is one thing that prevents the adoption of a running QEMU."
      required: [what, read, cure]
      properties:
        what: {type: string, description: "what does not fit"}
        read: {type: string, description: "where colod has found this"}
        cure: {type: string, description: "how to fix it"}
    NodeStatus:
      type: object
      description: "NodeStatus is the status of one host and its VMs."
      required: [node, version, since, pairs, supervision]
      properties:
        node: {type: string, description: "name of the host"}
        version: {type: string, description: "version of colod"}
        since: {type: string, format: date-time, description: "when colod started on this host"}
        pairs: {type: [array, "null"], items: {$ref: "#/components/schemas/PairStatus"}, description: "the host's VMs"}
        supervision: {type: [array, "null"], items: {$ref: "#/components/schemas/SupervisedPart"}, description: "The parts that this host's colod supervises, by name."}
        warnings: {type: array, items: {$ref: "#/components/schemas/Problem"}, description: "Mistakes in the configuration with which colod runs, but is not safe; the command colod config check refuses them."}
        fallbacks: {type: array, items: {$ref: "#/components/schemas/Fallback"}, description: "The ways in which this host works slower or weaker than the manual says, for all its VMs."}
    NotifyAnswer:
      type: object
      description: "NotifyAnswer is the result of sending a test message."
      required: [tried]
      properties:
        tried: {type: [array, "null"], items: {$ref: "#/components/schemas/NotifyTry"}, description: "one item for each configured way of delivery"}
    NotifyTry:
      type: object
      description: "NotifyTry is one attempt to deliver a test message."
      required: [way, ok, answer]
      properties:
        way: {type: string, description: "mail, webhook, command"}
        ok: {type: boolean}
        answer: {type: string, description: "the receiver's answer, or why there is no answer"}
    OpRequest:
      type: object
      description: "OpRequest is the body of an operation on a VM. Each field is meant for the operations that its description names."
      properties:
        grace: {type: string, description: "For stop, delete, restart and choose: how long the VM may take to shut itself down before it is killed. Without it, the request fails after vm.grace, and the VM keeps running."}
        target: {type: string, description: "For migrate: the destination host. For choose: the host whose disks are kept."}
        role: {type: string, description: "For migrate: the role that the destination gets, speaker (the primary) or secondary. If it is empty, a host that already runs the secondary becomes the primary, and any other host gets the secondary."}
        on: {type: boolean, description: "For maintenance: true turns it on, and false turns it off. For start: start even a deleted VM."}
        force: {type: boolean, description: "For start: start even from older disks, or start a VM that was released on another host, where it may still run. For switchover and migrate: move even to a host that clients cannot reach, or whose disks are damaged."}
        why: {type: string, description: "for maintenance: the reason, as a sentence for the status"}
        orderly: {type: boolean, description: "For restart: a reboot, which needs a VM that runs, and does not kill it even if grace is given."}
    Overview:
      type: object
      description: "Overview is the whole site as one host sees it: all hosts, the witness, and each VM with the figures of its primary."
      required: [node, witness, hosts, guests]
      properties:
        node: {type: string, description: "host that answers"}
        witness: {type: [array, "null"], items: {type: string}, description: "Addresses of the witness (etcd); empty if a file serves as the witness."}
        hosts: {type: [array, "null"], items: {$ref: "#/components/schemas/OverviewHost"}}
        guests: {type: [array, "null"], items: {$ref: "#/components/schemas/OverviewGuest"}, description: "the VMs"}
        witness_verdict: {$ref: "#/components/schemas/Verdict", description: "Whether the hosts can use the witness."}
    OverviewGuest:
      type: object
      description: "OverviewGuest is one VM of the site."
      required: [status, primary, here]
      properties:
        status: {$ref: "#/components/schemas/PairStatus", description: "The VM's status on the primary's host, unless note is present. Its last_backup and its disks.verified are the newest of all hosts."}
        primary: {type: string, description: "host that runs the VM, or ran it last"}
        note: {type: string, description: "Why the figures are not those of the primary."}
        stale: {type: boolean, description: "No host of the VM can be reached, so the state is the last known state."}
        here: {type: boolean, description: "The answering host is one of the VM's hosts, and so accepts operations on the VM."}
        machine: {$ref: "#/components/schemas/GuestMachine"}
        cost: {$ref: "#/components/schemas/Cost"}
        crash: {$ref: "#/components/schemas/Crash", description: "The VM's newest crash that any host keeps."}
        crash_node: {type: string, description: "host that keeps that crash"}
        kept: {type: array, items: {$ref: "#/components/schemas/KeptImage"}, description: "The VM's kept images on all hosts that answer."}
        on_one_host: {type: array, items: {$ref: "#/components/schemas/KeptImage"}, description: "The other data of the VM that only one host may have, on all hosts that answer."}
    OverviewHost:
      type: object
      description: "OverviewHost is one host of the site."
      required: [name, up]
      properties:
        name: {type: string}
        up: {type: boolean, description: "this host is the answering host, or is connected with it"}
        problem: {type: string, description: "Why the host could not be asked; its other values are then the last known values, or absent."}
        version: {type: string}
        since: {type: string, format: date-time, description: "when colod started on this host"}
        cpus: {type: integer}
        mem_total: {type: integer, minimum: 0, description: "bytes"}
        mem_free: {type: integer, minimum: 0, description: "bytes available for VMs"}
        storage: {type: array, items: {$ref: "#/components/schemas/FileSystem"}, description: "File systems that hold the images and state_dir."}
        supervision: {type: array, items: {$ref: "#/components/schemas/SupervisedPart"}}
        warnings: {type: array, items: {$ref: "#/components/schemas/Problem"}}
        page: {type: string, description: "URL of the host's web page; absent if api.listen is not set."}
        certificate_end: {type: string, format: date-time, description: "When the host's certificate expires."}
        witness_certificate_end: {type: string, format: date-time, description: "When the first of the witness's certificates expires, as far as this host has seen them."}
        verdict: {$ref: "#/components/schemas/Verdict", description: "Condition of the host; what concerns a VM or the witness is in their own verdicts."}
    Pair:
      type: object
      description: "Pair is a VM's ownership record together with its hosts' views."
      required: [name, record, views]
      properties:
        name: {type: string}
        record: {$ref: "#/components/schemas/Record", description: "does not exist if there is none yet"}
        broken: {type: string, description: "why the record cannot be read"}
        views: {type: [array, "null"], items: {$ref: "#/components/schemas/View"}, description: "ordered by host"}
    PairStatus:
      type: object
      description: "PairStatus is the status of one VM, as one host sees it."
      required: [pair, node, state, role, speaker, standby, generation, mode, peer, peers, checkpoints, divergences, released, hold_us, path, reason, since]
      properties:
        pair: {type: string, description: "name of the VM"}
        node: {type: string, description: "host that reports this status"}
        state: {type: string, description: "see docs/reference/verdicts.md"}
        role: {type: string, description: "this host's role: none, speaker (the primary) or secondary"}
        speaker: {type: string, description: "the primary's host"}
        standby: {type: string, description: "the secondary's host"}
        generation: {type: integer, minimum: 0, description: "Number in the ownership record that grows at every change of roles."}
        mode: {type: string}
        peer: {$ref: "#/components/schemas/Peer", description: "The host that runs the VM's other copy, or that the ownership record names; otherwise the first item of peers."}
        peers: {type: [array, "null"], items: {$ref: "#/components/schemas/Peer"}, description: "all other hosts that are involved with the VM"}
        identity: {$ref: "#/components/schemas/VMIdentity", description: "Distinguishes the VM from other VMs with the same name; absent until the host has reached the witness once."}
        maintenance: {$ref: "#/components/schemas/MaintenanceInfo", description: "Why and since when colod takes no automatic action for the VM; absent unless the VM is in maintenance."}
        paused: {type: boolean, description: "An operator has paused the VM."}
        halted: {type: string, description: "Why the VM has stopped without a request, such as after a crash of its operating system, or on a full disk."}
        grace_ms: {type: integer, description: "How long the VM may take to shut itself down."}
        killed: {type: string, description: "Why colod had to kill the VM instead of shutting it down; present while the VM is stopped, and in the answer to a restart."}
        crashes: {type: array, items: {$ref: "#/components/schemas/Crash"}, description: "The VM's crashes of which this host keeps the last moment, the newest first."}
        loses: {type: string, description: "What would be lost if the VM were started from this host's disks; absent while the VM runs, or may run, on some host."}
        unreachable: {type: string, description: "Why clients cannot reach the VM on this host, such as a bridge without a carrier; absent if no such problem is known."}
        ends_with_host: {type: boolean, description: "The VM runs on this host and no other host has a copy, so a reboot of this host shuts the VM down."}
        checkpoints: {$ref: "#/components/schemas/Checkpoints"}
        divergences: {$ref: "#/components/schemas/Divergences"}
        released: {$ref: "#/components/schemas/Released"}
        hold_us: {$ref: "#/components/schemas/Quantiles", description: "Time from the kernel's receipt of a frame of the VM's output until its release, in microseconds."}
        pending: {type: array, items: {type: string}, description: "Settings that wait for the VM's next start, each as KEY=VALUE."}
        undone: {type: string, description: "Which settings were reverted because the VM did not start with them, and why."}
        fallbacks: {type: array, items: {$ref: "#/components/schemas/Fallback"}, description: "The ways in which this VM runs or is protected slower or weaker than the manual says, on this host or on its other host."}
        screen: {type: boolean, description: "The VM has a screen."}
        clock: {$ref: "#/components/schemas/GuestClock", description: "The VM's clock, on the primary's host; absent if colod knows of no guest agent in the VM."}
        time_lost_ms: {type: integer, description: "The least time that the VM's clock has lost in pauses; reported by the primary's host while colod cannot set the clock."}
        vm: {$ref: "#/components/schemas/VMStatus", description: "the VM's QEMU process on this host"}
        size: {$ref: "#/components/schemas/GuestSize", description: "Present if the VM's memory or processors differ from this host's configuration."}
        queue: {$ref: "#/components/schemas/QueuePlace", description: "Present while the copy of this VM waits for the copies of other VMs."}
        memory: {$ref: "#/components/schemas/MemoryStatus", description: "Present if this host has copied the VM's memory, or is copying it."}
        disks: {$ref: "#/components/schemas/DiskStatus", description: "Present while the VM's disks are replicated to another host, or if there is something else to report about them, such as an error or a kept image."}
        backup: {$ref: "#/components/schemas/BackupStatus", description: "Backup of the VM's disks that is under way on this host."}
        path: {$ref: "#/components/schemas/PathInfo"}
        last_backup: {$ref: "#/components/schemas/BackupOutcome", description: "The last regular backup that has failed on this host, or has succeeded on any host."}
        newest_backup: {$ref: "#/components/schemas/BackupOutcome", description: "The newest backup that has succeeded on any host, whoever made it."}
        backup_overdue: {type: string, description: "A text that is present if two nightly backups are missing, on the host that is to make them."}
        stopped_on: {type: string, description: "Host that ran the VM last, if the VM is shut down and neither deleted nor released."}
        starts_after: {type: string, description: "Why a VM that is off is to run again, such as \"a reboot\"; colod starts the VM as soon as it can."}
        cards: {type: array, items: {$ref: "#/components/schemas/CardStatus"}, description: "The VM's network cards, if it has several; path and released then cover all cards together."}
        reason: {type: string, description: "why the VM is in this state"}
        cause: {type: string, description: "The kind of reason, for programs: drained, must-keep-image, start-failed, unusable-image or other. Later releases may add values."}
        since: {type: string, format: date-time, description: "When this state began; a checkpoint does not count as a change of state."}
        problem: {type: string, description: "Which of the parts that run the VM does not answer; the other values are then the last known values."}
        ended: {type: string, description: "Why no host is to run the VM: stopped, deleted or released."}
        verdict: {$ref: "#/components/schemas/Verdict", description: "The VM's overall condition, which is the same on every host. What other hosts contribute may be a second old. It is absent in the answer to an operation."}
    PathInfo:
      type: object
      description: "PathInfo describes the data path, which carries the VM's network frames on this host."
      required: [role, mode, held, budget_ms, mirrored, rewritten, link_in, link_out]
      properties:
        role: {type: string, description: "idle, muted (output is blocked), solo (unprotected), primary or secondary."}
        mode: {type: string, description: "pass, steal, steal-both, mute"}
        held: {type: integer, description: "frames held now"}
        budget_ms: {type: number, description: "the present comparison timeout"}
        mirrored: {type: integer, minimum: 0, description: "input frames passed to or received from the other host"}
        rewritten: {type: integer, description: "connections that have survived a takeover"}
        link_in: {type: integer, minimum: 0, description: "bytes received from the other host"}
        link_out: {type: integer, minimum: 0, description: "bytes sent to the other host"}
    Peer:
      type: object
      description: "Peer is another host, as this host sees it."
      required: [node, up, rtt_us]
      properties:
        node: {type: string, description: "name of the host"}
        up: {type: boolean}
        rtt_us: {type: number, description: "round-trip time of heartbeats, in microseconds"}
        version: {type: string}
        error: {type: string, description: "Why there is no connection, such as a certificate that does not fit."}
        state: {type: string, description: "The VM's state on that host, as the host last reported it."}
        ready: {type: boolean, description: "that host is ready to run the VM's secondary"}
        paths: {type: array, items: {$ref: "#/components/schemas/PeerPath"}}
    PeerPath:
      type: object
      description: "PeerPath is one network path to another host, as the heartbeats measure it."
      required: [path, local, addr, up, rtt_p50_us, rtt_p99_us, sent, lost, heard_ms]
      properties:
        path: {type: integer, description: "number of the path; 0 is the path to the host's own address"}
        local: {type: string, description: "this host's address on the path"}
        addr: {type: string, description: "the other host's address on the path"}
        up: {type: boolean}
        rtt_p50_us: {type: number, description: "median of the last 512 round-trip times, in microseconds"}
        rtt_p99_us: {type: number, description: "99th percentile of these round-trip times"}
        sent: {type: integer, minimum: 0, description: "heartbeats sent"}
        lost: {type: integer, minimum: 0, description: "heartbeats lost"}
        heard_ms: {type: number, description: "Milliseconds since the last heartbeat arrived; negative if none has ever arrived."}
        trouble: {type: string, description: "full or lossy, judged by the last 512 round trips"}
        error: {type: string}
    Point:
      type: object
      description: "Point is a VM's activity in one interval of the series. Rates are per second."
      required: [id, time, state, role, frames, bytes, mirrored, link_in, link_out, state_bytes, delay_p50_us, delay_p99_us, hold_p50_us, hold_p99_us, stop_p50_ms, stop_max_ms, held, checkpoints, divergences]
      properties:
        id: {type: integer, minimum: 0, description: "grows by one from point to point"}
        time: {type: string, format: date-time, description: "end of the interval"}
        state: {type: string}
        role: {type: string}
        frames: {type: number, description: "released frames of the VM's output, per second"}
        bytes: {type: number, description: "released bytes of the VM's output, per second"}
        mirrored: {type: number, description: "Input frames passed to or received from the other host, per second."}
        link_in: {type: number, description: "Bytes per second that the data path received from the other host."}
        link_out: {type: number, description: "Bytes per second that the data path sent to the other host."}
        state_bytes: {type: number, description: "bytes per second of the VM's state in checkpoints"}
        delay_p50_us: {type: number, description: "Median wait, for any reason, of the frames released in the interval, in microseconds; 0 if there were no frames."}
        delay_p99_us: {type: number, description: "99th percentile of the wait that delay_p50_us describes."}
        hold_p50_us: {type: number, description: "Median time that frames waited until the other copy had sent the same, in microseconds."}
        hold_p99_us: {type: number, description: "99th percentile of the wait that hold_p50_us describes"}
        stop_p50_ms: {type: number, description: "Median pause of the VM in the interval's checkpoints, in milliseconds; 0 if there was no checkpoint."}
        stop_max_ms: {type: number, description: "Longest pause of the VM in the interval's checkpoints, in milliseconds."}
        held: {type: integer, description: "frames that were held at the end of the interval"}
        checkpoints: {type: integer, minimum: 0}
        divergences: {type: integer, minimum: 0}
        by_reason: {type: object, additionalProperties: {type: integer, minimum: 0}, description: "Number of the interval's divergences, by reason."}
    Position:
      type: object
      description: "Position says where the first difference is."
      required: [exact, absolute, stream, frame, seq, length, offset]
      properties:
        exact: {type: boolean, description: "Exact says that Stream and Frame are valid: the secondary's bytes were there in time."}
        absolute: {type: boolean, description: "Absolute says that Stream counts from the first byte of the connection; else it counts from the first byte that was compared since the last checkpoint."}
        stream: {type: integer, minimum: 0}
        frame: {type: integer, description: "offset in the primary's Ethernet frame"}
        seq: {type: integer, minimum: 0, description: "sequence number at which the differing range begins"}
        length: {type: integer, minimum: 0, description: "of that range"}
        offset: {type: integer, description: "of the first difference within the range"}
    Problem:
      type: object
      description: "Problem is one thing that is wrong with a configuration file."
      required: [file, line, column, key, what, cure]
      properties:
        file: {type: string}
        line: {type: integer, description: "Line number, from 1; 0 if the problem has no place, as in an empty file."}
        column: {type: integer, description: "column number, from 1"}
        key: {type: string, description: "path of the key, such as pairs[0].vm.memory"}
        what: {type: string, description: "what is wrong, with the value"}
        cure: {type: string, description: "what to write instead"}
    Quantiles:
      type: object
      description: "Quantiles of a measured quantity."
      required: [p50, p99]
      properties:
        p50: {type: number}
        p99: {type: number}
        max: {type: number}
    QueuePlace:
      type: object
      description: "QueuePlace is a VM's place among the VMs that wait on their host to be copied."
      required: [place]
      properties:
        place: {type: integer, description: "1 is the next"}
        left_s: {type: integer, description: "Seconds until all VMs of this host are protected, not counting disks whose copy has not begun."}
    Record:
      type: object
      required: [pair, generation, speaker, standby, ended, reason]
      properties:
        pair: {type: string}
        generation: {type: integer, minimum: 0}
        speaker: {type: string}
        standby: {type: string}
        ended: {type: boolean}
        reason: {type: string}
    RecordRequest:
      type: object
      properties:
        for: {type: string}
        card: {type: string}
    ReleaseRequest:
      type: object
      description: "ReleaseRequest asks colod to stop managing a VM, and to leave its QEMU running."
      properties:
        force: {type: boolean, description: "Release the VM even if that ends connections; this concerns the connections that have survived a takeover, because colod has to rewrite their packets."}
    Released:
      type: object
      description: "Released counts the VM's output that was sent to the network, since colod started."
      required: [frames, bytes, agreed, covered, alone]
      properties:
        frames: {type: integer, minimum: 0}
        bytes: {type: integer, minimum: 0}
        agreed: {type: integer, minimum: 0, description: "frames released because both copies sent them"}
        covered: {type: integer, minimum: 0, description: "frames released by a checkpoint"}
        alone: {type: integer, minimum: 0, description: "Frames released while the VM was unprotected, as the ownership record allowed."}
    ReloadAnswer:
      type: object
      description: "ReloadAnswer is the result of reading the configuration file again."
      required: [file, changes]
      properties:
        file: {type: string, description: "path of the file that was read"}
        changes: {type: [array, "null"], items: {$ref: "#/components/schemas/ConfigChange"}, description: "empty if the daemon already runs with all of the file"}
        warnings: {type: array, items: {type: string}, description: "Problems that the hosts found when they tried the changes, but that are no reason to refuse the changes."}
    Remedy:
      type: object
      description: "Remedy is the result of trying tolerances on a response, with the code that would apply them."
      properties:
        rules: {type: array, items: {$ref: "#/components/schemas/Rule"}, description: "that together hide all differences that were seen"}
        whole: {type: boolean, description: "the response was seen to its end"}
        obstacle: {type: string, description: "what else differs, so that a rule for the first difference would not help"}
    Report:
      type: object
      description: "Report is one divergence. Its JSON form is documented in docs/reference/report-schema.json."
      required: [version, number, time, node, pair, generation, epoch, reason, cause, flow, position, timing]
      properties:
        version: {type: integer}
        number: {type: integer, minimum: 0, description: "grows by one with each report of a VM on a host"}
        time: {type: string, format: date-time, description: "when the divergence was found"}
        node: {type: string}
        pair: {type: string}
        generation: {type: integer, minimum: 0}
        epoch: {type: integer, minimum: 0, description: "checkpoints completed in this protection before it"}
        reason: {type: string}
        detail: {type: string}
        overtaken: {type: boolean, description: "the secondary had gone on without this output"}
        passed: {type: boolean, description: "the secondary sent other output while this one waited"}
        cause: {$ref: "#/components/schemas/Cause"}
        card: {type: string, description: "MAC address of the network card; absent if the VM has only one"}
        flow: {$ref: "#/components/schemas/Flow"}
        position: {$ref: "#/components/schemas/Position"}
        bytes: {$ref: "#/components/schemas/Bytes"}
        timing: {$ref: "#/components/schemas/Timing"}
        unpacked: {$ref: "#/components/schemas/Bytes", description: "Unpacked is Bytes for the text of a compressed HTTP response. It is as secret as they are."}
        request: {type: string, description: "Request is the client's last one, without parameters, such as GET /login; absent if it is not known."}
        remedy: {$ref: "#/components/schemas/Remedy", description: "Remedy says whether tolerances would have hidden the divergence; absent if they were not tried."}
        checkpoint: {$ref: "#/components/schemas/Checkpoint", description: "Checkpoint is the one that healed the divergence; absent when none had completed when the report was written."}
        rule: {type: string, description: "Rule is the tolerance that had hidden a difference in the same connection since the last checkpoint."}
        left_out: {type: object, additionalProperties: {type: integer, minimum: 0}, description: "LeftOut counts the divergences between the report before and this one of which there is no report, by the reason for that: rate, queue, disk."}
    ReportStats:
      type: object
      description: "ReportStats is what GET /v1/pairs/{name}/reports/stats answers."
      required: [reports, tolerances]
      properties:
        reports: {$ref: "#/components/schemas/Stats"}
        tolerances: {type: [array, "null"], items: {$ref: "#/components/schemas/ToleranceUses"}, description: "uses of each tolerance since colod started"}
    RestoreDisk:
      type: object
      description: "RestoreDisk is one disk of a backup."
      required: [disk, size, bytes]
      properties:
        disk: {type: integer, description: "index of the disk; -1 stands for the VM's only replicated disk"}
        size: {type: integer, description: "size that the VM sees, in bytes"}
        bytes: {type: integer, description: "number of bytes that are not zeros"}
    RestoreRequest:
      type: object
      description: "RestoreRequest describes the backup that a VM is to be restored from."
      properties:
        time: {type: string, format: date-time, description: "when the backup was made"}
        disks: {type: [array, "null"], items: {$ref: "#/components/schemas/RestoreDisk"}}
        variables: {type: string, contentEncoding: base64, description: "The VM's UEFI variables; if absent, the VM keeps its present variables."}
    RollbackRequest:
      type: object
      description: "RollbackRequest asks to return a VM to a snapshot."
      properties:
        boot: {type: boolean, description: "Boot the VM from the snapshot's disks, even if the snapshot has the VM's memory."}
        force: {type: boolean, description: "Accept a foreign snapshot, which belongs to a deleted VM with the same name and paths."}
    Rule:
      type: object
      description: "Rule is a proposed tolerance."
      required: [name, entry]
      properties:
        name: {type: string}
        entry: {type: string, description: "for the list tolerances, as YAML"}
        warning: {type: string, description: "what it risks"}
    SeriesAnswer:
      type: object
      description: "SeriesAnswer is a time series of a VM's recent activity."
      required: [pair, every_ms, points]
      properties:
        pair: {type: string, description: "name of the VM"}
        every_ms: {type: integer, description: "time between two points"}
        points: {type: [array, "null"], items: {$ref: "#/components/schemas/Point"}}
    ServiceCause:
      type: object
      description: "ServiceCause is one cause of divergences in one service. The figures of several hosts can be added."
      required: [service, cause, count, saved]
      properties:
        service: {type: string, description: "The service, such as \"imap (tcp 143)\"; \"-\" for divergences outside of any connection."}
        cause: {$ref: "#/components/schemas/Cause"}
        count: {type: integer, description: "number of divergences"}
        saved: {type: integer, description: "Number of the service's divergences that the tolerances proposed for this cause would have saved."}
        at_most: {type: boolean, description: "The saving is only an upper limit."}
    Session:
      type: object
      required: [name, role]
      properties:
        name: {type: string}
        role: {type: string}
    Setting:
      type: object
      description: "Setting is a key that has one value on all hosts, regardless of their configuration files."
      required: [key, value]
      properties:
        pair: {type: string, description: "name of the VM; absent for keys of the whole site"}
        key: {type: string}
        value: {type: string, description: "the value, without secrets"}
        pending: {type: boolean, description: "the value takes effect at the VM's next start"}
        time: {type: string, format: date-time, description: "when the setting was changed"}
        node: {type: string, description: "host on which the change was made"}
        by: {type: string, description: "who made the change"}
        effect: {type: string, description: "In the answer to a change, when the change takes effect: at-once, next-copy, next-start or new-secondary."}
    SignIn:
      type: object
      required: [token]
      properties:
        token: {type: string}
    Site:
      type: object
      description: "Site is the description of the site, which all hosts share, as one host has it."
      required: [node, revision, pairs, settings, differences, hosts]
      properties:
        node: {type: string, description: "host that answers"}
        revision: {type: integer, minimum: 0, description: "grows with every change"}
        pairs: {type: [array, "null"], items: {type: string}, description: "names of the VMs"}
        settings: {type: [array, "null"], items: {$ref: "#/components/schemas/Setting"}, description: "Values that apply instead of those in the hosts' configuration files."}
        differences: {type: [array, "null"], items: {$ref: "#/components/schemas/Difference"}, description: "Keys that have no setting, and in which the hosts' configuration files differ; each host uses its own value."}
        hosts: {type: [array, "null"], items: {$ref: "#/components/schemas/SiteHost"}}
        problem: {type: string, description: "Why this may not be the newest description."}
    SiteAnswer:
      type: object
      description: "SiteAnswer confirms that a change is stored in the witness and on this host's disk."
      required: [revision, changed, hosts]
      properties:
        revision: {type: integer, minimum: 0}
        changed: {type: [array, "null"], items: {$ref: "#/components/schemas/Setting"}, description: "the keys of the request, with their values now"}
        hosts: {type: [array, "null"], items: {$ref: "#/components/schemas/SiteHost"}}
        new_secondary: {type: string, description: "Why the VM is unprotected until it has been copied again; absent if it keeps its protection."}
    SiteChange:
      type: object
      description: "SiteChange changes one VM, or the keys of the whole site. The change is applied completely or not at all."
      properties:
        pair: {type: string, description: "Name of the VM; absent for the site's keys notify, backup and api.listen."}
        set: {type: object, additionalProperties: {type: string}, description: "New values by key, such as \"vm.memory\": \"4G\". Lists are written as in YAML. For a key of the site that names a file, the value is the file's content."}
        append: {type: object, additionalProperties: {type: string}, description: "Items to add to the end of lists, by key."}
        unset: {type: array, items: {type: string}, description: "Keys that return to their value in the configuration file."}
        add_disk: {type: string, description: "size of a new, empty disk"}
        remove: {type: boolean, description: "remove a deleted VM from all hosts"}
        images: {type: boolean, description: "with remove: delete the VM's images too"}
        remove_disk: {type: integer, description: "Number of the VM's last disk, which the VM loses at its next start; the disk's images stay."}
        add_card: {type: object, additionalProperties: {type: string}, description: "A network card that the VM gets at its next start, described by the keys that the configuration has under network. The object may be empty."}
        remove_card: {type: integer, description: "Number of the VM's last network card, which the VM loses at its next start; -1 stands for that number."}
        once: {type: boolean, description: "The values of set and append last for one start of the VM; then the former values are pending."}
        entry: {type: string, description: "The entry of a new VM, as a mapping in YAML. The VM's other hosts try the entry, and get it unless check is set. It cannot be combined with another change, and is accepted only over the API's socket."}
        check: {type: boolean, description: "With entry or remove_host: only try the request, and change nothing."}
        here: {type: boolean, description: "Give the entry to this host instead of the VM's other hosts. This host then starts the VM. With check, all hosts try the entry."}
        thin: {type: boolean, description: "Allow a disk to be enlarged beyond the free space of a host."}
        keep: {type: boolean, description: "The entry in this host's configuration file is a new VM, although it equals the entry of a removed VM."}
        add_host: {type: string, description: "Name of a connected host that is to become a host of every VM. It cannot be combined with another change, and is accepted only over the API's socket."}
        host_address: {type: string, description: "With add_host: the IP address of a machine that is being set up under that name. The request then only frees the name, if a removed host had it."}
        remove_host: {type: string, description: "Name of a host to remove from the site, with the same restrictions as add_host. If VMs depend on the host, or if check is set, nothing is changed. The answer then has no revision, and lists those VMs as that host's open changes."}
        force: {type: boolean, description: "With remove_host: remove a lost host although VMs depend on it."}
        restored_id: {type: string, description: "Give the VM this ID, which is that of the VM from whose backup it was restored; cannot be combined with another change."}
    SiteHost:
      type: object
      description: "SiteHost says how far one host has applied the site's description."
      required: [node, revision]
      properties:
        node: {type: string, description: "name of the host"}
        revision: {type: integer, minimum: 0, description: "Revision of the description that the host has; 0 if the host was not reached."}
        unreached: {type: string, description: "Why the host was not reached; it catches up when it is reachable again."}
        open: {type: array, items: {$ref: "#/components/schemas/ConfigChange"}, description: "Conflicts, and changes that the host has not applied; the host keeps retrying these changes."}
        warnings: {type: array, items: {type: string}, description: "Problems that the host found when it tried this change, but that are no reason to refuse the change."}
        new_secondary: {type: string, description: "If the change was only tried: why it would cost the VM its secondary."}
        deleted: {type: array, items: {type: string}, description: "Files that the host has deleted for this change."}
        kept: {type: object, additionalProperties: {type: string}, description: "Files of a removed VM that stay on the host, each with the reason."}
        entry: {type: string, description: "In the answer to a new VM's entry: this host's form of that entry."}
        free: {type: integer, description: "In the answer to a new VM's entry: the bytes that are free on this host for the VM's images."}
        files: {type: object, additionalProperties: {type: boolean}, description: "If the change was only tried: which of the VM's new files the host has."}
        fetching: {type: string, description: "Progress of a CD image that the host is fetching from another host."}
    Snapshot:
      type: object
      description: "Snapshot is what the disks of a VM held at one moment, and perhaps its memory. It is kept until it is deleted."
      required: [name, time, frozen, memory, bytes, nodes, disks]
      properties:
        name: {type: string}
        time: {type: string, format: date-time, description: "the moment whose disk content the snapshot has"}
        frozen: {type: boolean, description: "the guest agent had frozen the VM's file systems"}
        note: {type: string, description: "why the file systems were not frozen"}
        memory: {type: boolean, description: "the snapshot has the VM's memory as well"}
        bytes: {type: integer, description: "space that the snapshot takes on one host"}
        nodes: {type: [array, "null"], items: {type: string}, description: "hosts that have the snapshot"}
        foreign: {type: boolean, description: "The snapshot belongs to a deleted VM that had the same name and the same paths."}
        missing: {type: string, description: "In the answer to the request for the snapshot: why the other host does not have it yet."}
        killed: {type: string, description: "In the answer to a rollback or a restore: why colod had to kill the VM instead of shutting it down."}
        booted: {type: string, description: "In the answer to a rollback: why the VM booted instead of resuming from the snapshot's memory."}
        disks: {type: [array, "null"], items: {$ref: "#/components/schemas/SnapshotDisk"}}
    SnapshotAnswer:
      type: object
      description: "SnapshotAnswer is one line of the answer to a SnapshotRequest or a rollback. The lines report the progress, and the last line has the result or an error."
      properties:
        progress: {$ref: "#/components/schemas/SnapshotProgress"}
        result: {$ref: "#/components/schemas/Snapshot", description: "The new snapshot; after a rollback, the snapshot of the disks that were replaced."}
        error: {type: string}
    SnapshotDisk:
      type: object
      description: "SnapshotDisk is one disk of a snapshot."
      required: [disk, size, format]
      properties:
        disk: {type: integer, description: "index of the disk in the configuration, from 0"}
        size: {type: integer, description: "size that the VM sees, in bytes"}
        format: {type: string, description: "format of the disk's image: qcow2 or raw"}
        path: {type: string, description: "Path of the disk's image on the primary's host; absent if the image is not there."}
    SnapshotProgress:
      type: object
      description: "SnapshotProgress is the progress of one long step of a snapshot, a rollback or a restore."
      required: [what, done, total]
      properties:
        what: {type: string, description: "the step"}
        done: {type: integer, description: "bytes"}
        total: {type: integer, description: "bytes; 0 if the step has no size"}
    SnapshotRequest:
      type: object
      description: "SnapshotRequest asks for a snapshot."
      properties:
        name: {type: string, description: "Name of the snapshot; if empty, colod makes a name from the time."}
        no_freeze: {type: boolean, description: "Take the snapshot without asking the guest agent to freeze the file systems for a moment."}
        memory: {type: boolean, description: "Save the VM's memory as well; the VM is unprotected meanwhile."}
    Stats:
      type: object
      description: "Stats are a collector's counters since it began."
      required: [found, written, left_out, by_cause, bytes, torn, dropped, full]
      properties:
        found: {type: integer, minimum: 0, description: "divergences"}
        written: {type: integer, minimum: 0, description: "reports"}
        left_out: {type: [object, "null"], additionalProperties: {type: integer, minimum: 0}, description: "divergences without a report: rate, queue, disk"}
        by_cause: {type: [object, "null"], additionalProperties: {type: integer, minimum: 0}, description: "reports"}
        bytes: {type: integer, minimum: 0, description: "on disk"}
        torn: {type: integer, minimum: 0, description: "bytes that a crash had torn and that were cut off at the start"}
        dropped: {type: integer, minimum: 0, description: "segments removed because of max_size or max_age"}
        full: {type: boolean, description: "the last report could not be written"}
    StopRequest:
      type: object
      properties:
        with_guests: {type: boolean}
    SupervisedPart:
      type: object
      description: "SupervisedPart is the condition of one part that the host's colod supervises."
      required: [part, state, since, actions]
      properties:
        part: {type: string, description: "Name of the part: pair/NAME/loop, .../proxy, .../vm, .../pace, .../guest, .../output, node/NAME, node/NAME/path/N, arbiter, arbiter/PART or heartbeats. In these names, pair is a VM, vm is its QEMU, node is a host, and arbiter is the witness."}
        state: {type: string, description: "new, ok, suspect, failed"}
        since: {type: string, format: date-time}
        reason: {type: string}
        actions: {type: integer, minimum: 0, description: "Number of actions that colod has taken since it began to supervise the part."}
        last_action: {type: string, description: "the last such action, and its outcome"}
    Timeline:
      type: object
      description: "List is the timeline: what happened at the site, as all hosts know it."
      required: [digest, entries]
      properties:
        digest: {type: string, description: "changes with every new entry"}
        entries: {type: [array, "null"], items: {$ref: "#/components/schemas/Entry"}, description: "oldest first"}
        last_takeover: {$ref: "#/components/schemas/Entry", description: "The newest entry in which a VM moved to another host because of a fault, however old that entry is."}
        moved_along: {type: array, items: {$ref: "#/components/schemas/Entry"}, description: "Takeovers of other VMs by the same host in the minute before last_takeover, oldest first."}
        last_outage: {type: array, items: {$ref: "#/components/schemas/Entry"}, description: "The newest entry in which a fault interrupted a VM, preceded by such entries of other VMs from the minute before."}
    Timing:
      type: object
      description: "Timing says when the two copies sent their output, each by its own host's clock."
      required: [held_us]
      properties:
        primary: {type: string, format: date-time}
        secondary: {type: string, format: date-time}
        held_us: {type: integer, description: "how long the primary's frame had waited"}
    ToleranceUses:
      type: object
      description: "ToleranceUses counts the uses of one tolerance, which is a rule that declares a difference between the output of the two copies harmless."
      required: [name, uses, bytes, followed]
      properties:
        name: {type: string}
        uses: {type: integer, minimum: 0}
        bytes: {type: integer, minimum: 0, description: "bytes that differed, and that the tolerance has hidden"}
        followed: {type: integer, minimum: 0, description: "Divergences that can be a consequence of what the tolerance has hidden in the same connection."}
    Trial:
      type: object
      description: "Trial is the test VM of a trial."
      required: [pair, mac, ipv4, ipv6, target, nodes]
      properties:
        pair: {type: string, description: "name of the VM"}
        mac: {type: string}
        ipv4: {type: string}
        ipv6: {type: string}
        target: {type: string, description: "the VM's address for clients on this host"}
        full: {type: boolean, description: "This is a full trial, as requested."}
        nodes: {type: [array, "null"], items: {$ref: "#/components/schemas/TrialNode"}, description: "the two hosts, beginning with the host that was asked"}
    TrialLook:
      type: object
      description: "TrialLook asks for the state of a trial's VM. The request also keeps that VM running for another minute."
      properties:
        sight: {type: boolean, description: "Find out whether the VM answers both hosts; this takes some seconds if it does not."}
        step: {type: string, description: "A step of a full trial to perform first: protect, move or silence."}
        on: {type: string, description: "Host that performs the step; it is the host that runs the primary."}
        client: {type: boolean, description: "Make the other host keep a connection to the VM."}
    TrialNode:
      type: object
      description: "TrialNode is one of the two hosts of a trial, with its capabilities."
      required: [node, colod, qemu, linux, cpu, cpus, mem_free, bridge, address, record_ms, paths, pair]
      properties:
        node: {type: string, description: "name of the host"}
        colod: {type: string}
        qemu: {type: string}
        linux: {type: string}
        cpu: {type: string}
        cpus: {type: integer}
        mem_free: {type: integer, minimum: 0, description: "bytes"}
        bridge: {type: string}
        address: {type: string, description: "link-local address of the bridge"}
        kvm: {type: boolean, description: "The VM's QEMU on this host uses KVM; absent if no QEMU of the VM runs there."}
        record_ms: {type: number, description: "How long the witness takes to write a record."}
        record_problem: {type: string, description: "Why the witness did not write the record."}
        record_cure: {type: string, description: "how to fix record_problem"}
        paths: {type: [array, "null"], items: {$ref: "#/components/schemas/PeerPath"}, description: "Network paths to the other host."}
        faults: {type: array, items: {$ref: "#/components/schemas/SupervisedPart"}}
        sight: {$ref: "#/components/schemas/TrialSight"}
        pair: {$ref: "#/components/schemas/PairStatus", description: "status of the test VM on this host"}
        mtu: {type: integer, description: "MTU of the bridge"}
        bond: {type: string, description: "Bond that carries the host's first network path."}
        timeout_ms: {type: integer, description: "the value of heartbeat.timeout"}
        firewall: {type: string, description: "The worst that the host's firewall may do to the VM's packets."}
        firewall_cure: {type: string, description: "how to fix the firewall"}
        firewall_drops: {type: boolean, description: "It is certain that the firewall drops the VM's packets."}
        echoes: {type: integer, description: "Number of the VM's answers to this host's own test client."}
        client_problem: {type: string, description: "why that test client has ended"}
    TrialRequest:
      type: object
      description: "TrialRequest begins a trial: a test VM that belongs to no configuration runs on this host and on another host, as long as a client keeps asking about it. The request is one line. The VM's kernel and its initial file system follow that line in the body."
      properties:
        with: {type: string, description: "The other host; by default the only host that is connected."}
        bridge: {type: string, description: "Bridge for the test VM on both hosts; by default the bridge of the host's own VMs."}
        address: {type: string, description: "Free IPv4 address with prefix length for the test VM; by default it uses link-local addresses."}
        extra_memory: {type: integer, minimum: 0, description: "Bytes of memory that the test VM gets in addition to its 256 MiB."}
        full: {type: boolean, description: "The test VM has several processors and a disk, and is protected only by the step protect."}
        kernel: {type: integer, description: "size of the kernel, in bytes"}
        initrd: {type: integer, description: "size of the initial file system, in bytes"}
    TrialSight:
      type: object
      description: "TrialSight says whether and how fast a trial's VM answers one host. A negative time means that no answer came."
      required: [tcp_ms, arp_ms, direct_ms, host]
      properties:
        tcp_ms: {type: number}
        arp_ms: {type: number}
        direct_ms: {type: number, description: "Time for an ARP request that is sent only to the VM's MAC address. A switch may deliver broadcasts, but not such a request."}
        host: {type: boolean, description: "the other host itself answers on the network of the bridge"}
        error: {type: string}
    VMIdentity:
      type: object
      description: "VMIdentity tells a VM from all others, also from those with its name."
      required: [id, marks]
      properties:
        id: {type: string, description: "ID is random. It is the same on all hosts, and a VM that is restored under its name keeps it."}
        marks: {type: [array, "null"], items: {type: string}, description: "Marks are the random names that this site has given the VM. Usually ID is the only one. Hosts that have not met yet each make a mark, and a restored VM has no mark of the site that it came from."}
        since: {type: string, format: date-time, description: "Since is when the VM replaced a deleted VM with its name. What is older is not this VM's."}
        restored: {type: string, format: date-time, description: "Restored is when this site got the VM from a backup."}
    VMStatus:
      type: object
      description: "VMStatus describes the QEMU process that runs the VM's copy on this host."
      required: [pid, qemu]
      properties:
        pid: {type: integer}
        qemu: {type: string, description: "version of QEMU"}
        accel: {type: string, description: "kvm, or tcg for an emulated VM, which is slow; absent for a QEMU that colod did not start."}
        memory: {type: integer, minimum: 0, description: "the VM's memory, in bytes"}
        smp: {type: integer, description: "number of the VM's processors"}
        late_timers: {type: boolean, description: "The VM's timers may be late after a takeover, because its QEMU was started without colod's processor settings. To fix that, shut the VM down and start it again."}
        confined: {type: string, description: "Whether QEMU can access only what the VM needs: yes, partly or no."}
        confined_why: {type: string, description: "why QEMU is not fully confined"}
    Verdict:
      type: object
      description: "Verdict gives the condition of a VM, a host or the witness, its reason, and what to do. Programs decide by code and level. The texts are for people, and may change."
      required: [code, level, word, why]
      properties:
        code: {type: string, description: "stable name of the condition; see docs/reference/verdicts.md"}
        level: {type: string, description: "ok, off, notice, warning or critical"}
        word: {type: string, description: "A short label, such as \"protected\" or \"unprotected, maintenance\"."}
        why: {type: string, description: "the reason, in whole sentences"}
        advice: {type: string, description: "What to do, in whole sentences; absent if the condition needs no action."}
        since: {type: string, format: date-time, description: "when the state began, if that is known"}
        issues: {type: array, items: {$ref: "#/components/schemas/Issue"}, description: "Other things that need attention, the worst first."}
    VerifyAnswer:
      type: object
      description: "VerifyAnswer is one line of the answer to a VerifyRequest. The lines report the progress, and the last line has the result or an error."
      properties:
        progress: {$ref: "#/components/schemas/DiskCopy"}
        result: {$ref: "#/components/schemas/DisksVerified"}
        error: {type: string}
    VerifyRequest:
      type: object
      description: "VerifyRequest asks for a comparison of a VM's disks on both hosts."
      properties:
        rate: {type: integer, description: "bytes per second that each host reads; 0: as configured"}
    View:
      type: object
      description: "View is what one host sees of one VM."
      required: [pair, node, state, role, generation, protected, since, updated]
      properties:
        pair: {type: string}
        node: {type: string}
        state: {type: string}
        role: {type: string}
        generation: {type: integer, minimum: 0, description: "of the ownership record that the host knows"}
        protected: {type: boolean}
        reason: {type: string}
        since: {type: string, format: date-time, description: "of State"}
        updated: {type: string, format: date-time}
    WaitAnswer:
      type: object
      description: "WaitAnswer is the answer to a WaitRequest."
      properties:
        busy: {type: string, description: "what is under way and ends by itself, for people; absent if the command can begin"}
    WaitRequest:
      type: object
      description: "WaitRequest asks whether a command can begin now."
      properties:
        for: {type: array, items: {type: string}, description: "For lists what would be in its way, beside a change of roles: operation, copy, backup, verify."}
        done: {type: boolean, description: "Done says that no command follows. Otherwise other commands wait for the 2 s in which it begins, or until done is sent."}
    WitnessAnswer:
      type: object
      description: "WitnessAnswer is the result of a WitnessRequest."
      required: [identity, moved, pairs, missing]
      properties:
        identity: {type: string, description: "identity of the etcd that the hosts use now"}
        moved: {type: [array, "null"], items: {type: string}, description: "hosts that used another etcd before"}
        pairs: {type: [array, "null"], items: {type: string}, description: "VMs for which the witness has an ownership record"}
        missing: {type: [array, "null"], items: {type: string}, description: "hosts that could not be asked"}
    WitnessRequest:
      type: object
      description: "WitnessRequest asks all hosts to accept as their witness the etcd that now answers at their configured endpoints."
      properties:
        force: {type: boolean, description: "Continue even if hosts do not answer, or if ownership records contradict each other."}
        endpoint: {type: string, description: "The witness's new address, if the address has changed."}
