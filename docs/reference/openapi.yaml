openapi: 3.1.0
info:
  title: colod
  version: "1"
  license: {name: Apache-2.0, identifier: Apache-2.0}
  description: |
    The API of one node's daemon. It is served on a unix socket (`api.socket`), for root and the user `colod`, and, if
    `api.listen` is given, over TLS, where a caller shows a token or a client certificate. The role `read` may use GET and
    HEAD, the role `operate` everything, and the role `metrics` only `/metrics`.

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
      summary: Where this node stands with its pairs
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
      summary: Where this node stands with one pair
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
      summary: The checkpoints that were taken here as speaker, with their phases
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
      summary: The guest's serial console
      description: |-
        Without an upgrade, the answer is what is kept of everything that the guest printed.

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
        "501":
          description: The colod of the primary's node is too old for this.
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
      summary: The guest's screen and keyboard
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
      summary: What a pair did in the last 15 minutes, second by second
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
      summary: All nodes and pairs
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
      summary: The whole site, each guest with the figures of its primary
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
      summary: The series of a pair on any node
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
          description: That node cannot be reached, or has an older colod.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
  /v1/overview/{name}/details:
    parameters:
      - {$ref: "#/components/parameters/name"}
    get:
      operationId: overviewDetails
      tags: [look]
      summary: The latest reports and the snapshots of a pair on any node
      parameters:
        - {name: node, in: query, description: "the node that is asked, usually the primary of the overview; without it, this one", schema: {type: string}}
        - {name: optional, in: query, description: "a node that has no such pair answers with empty details", schema: {type: boolean}}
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
          description: That node cannot be reached, or has an older colod.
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
      summary: Who asked for what, and what came of it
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
      summary: Take a running VM that somebody else started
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
      summary: Stop protecting the guest and let its VM go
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
      summary: Maintenance of all pairs of this node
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
      summary: Remove a node from the registry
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
      summary: Make all nodes use the new, empty etcd at their endpoints, with the ownership records that they know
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
      summary: Read this node's configuration file, and apply the changes under pairs, notify and backup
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
      summary: The settings that all nodes share, and what each node has made of them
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
      summary: Change a guest, the messages or the backups on all nodes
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
      summary: Shut the guest down and start it on the same node, with its pending settings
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
      description: The same as colod report export --format html.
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
        "501": {description: That host has an older colod., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "503": {description: That host does not answer., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
  /v1/hosts/{host}/drain:
    parameters:
      - {$ref: "#/components/parameters/host"}
    post:
      operationId: drainHost
      tags: [operate]
      summary: Run colod host drain on any host
      description: The end of the request interrupts it. With ?json=true, the result is that of --json.
      responses:
        "200": {description: The answer., content: {application/x-ndjson: {schema: {$ref: "#/components/schemas/JobAnswer"}}}}
        "400": {description: The request is wrong., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "401": {description: Nobody known calls (over TLS)., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "403": {description: The caller may not do this., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "409": {description: It has failed., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "501": {description: That host has an older colod., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "503": {description: That host does not answer., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
  /v1/hosts/{host}/resume:
    parameters:
      - {$ref: "#/components/parameters/host"}
    post:
      operationId: resumeHost
      tags: [operate]
      summary: Run colod host resume on any host
      description: The end of the request interrupts it. With ?json=true, the result is that of --json.
      responses:
        "200": {description: The answer., content: {application/x-ndjson: {schema: {$ref: "#/components/schemas/JobAnswer"}}}}
        "400": {description: The request is wrong., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "401": {description: Nobody known calls (over TLS)., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "403": {description: The caller may not do this., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "409": {description: It has failed., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
        "501": {description: That host has an older colod., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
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
        "501": {description: That host has an older colod., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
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
        "501": {description: That host has an older colod., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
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
        "501": {description: That host has an older colod., content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}}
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
      summary: Prepare this node for the end of its host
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
      summary: Run a temporary guest on this node and another one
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
      summary: Remove the guest of the trial from both nodes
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
      summary: Say how the guest of the trial is, and let it run for another minute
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
      summary: Reports of divergences that the primary's node has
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
      - {name: file, in: path, required: true, description: "screen.png exists only for a guest with a screen, and needs the role operate.", schema: {type: string, enum: [console.log, screen.png]}}
    get:
      operationId: crashFile
      tags: [pairs]
      summary: What the guest's console or screen showed when the guest crashed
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
      summary: Give the disks of a running, unprotected guest their configured sizes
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
  /v1/pairs/{name}/disks/verify:
    parameters:
      - {$ref: "#/components/parameters/name"}
    post:
      operationId: verifyDisks
      tags: [disks]
      summary: Compare the disks of both nodes while the guest is protected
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
      summary: Copy the damaged disks of the secondary's node again
      description: >-
        It is answered when the guest is protected again. Until then it is not. Any node of the pair can be asked.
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
      summary: The snapshots of the guest's disks, the oldest first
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
      summary: Save what the guest's disks, and its memory if wanted, hold at one moment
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
      summary: Delete a snapshot from all nodes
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
      summary: Shut the guest down, and start it with the disks of a snapshot, and with its memory if the snapshot has it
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
      summary: Take a snapshot of the guest's disks, to be read while the guest runs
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
      summary: Tell how far the reader of a snapshot is, for the status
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
      summary: Get the guest's description and UEFI variables for a backup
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
      summary: Check whether the guest can be restored from such a backup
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
      summary: Shut the guest down, and start it with the disks of a backup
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
      summary: Who calls, and what they may do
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
      summary: Its view of a guest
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
      summary: A guest's screen; parameter pair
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
      description: "No host takes over. The VM is ended after grace if it has not shut itself down."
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
      description: "AdoptAnswer says whether a running VM fits its pair, and what became of it."
      required: [pair, pid, qemu, tap, fits, misfits, adopted]
      properties:
        pair: {type: string}
        pid: {type: integer}
        qemu: {type: string}
        tap: {type: string}
        more_taps: {type: array, items: {type: string}, description: "MoreTaps are those of further network cards."}
        fits: {type: boolean}
        misfits: {type: [array, "null"], items: {$ref: "#/components/schemas/Misfit"}}
        adopted: {type: boolean}
        warnings: {type: array, items: {type: string}, description: "Warnings are what is not as good as in a VM that colod starts."}
        arguments: {type: array, items: {type: string}, description: "Arguments are those of the pair's VM, without network device, monitors and name."}
        status: {$ref: "#/components/schemas/PairStatus", description: "after the adoption"}
    AdoptRequest:
      type: object
      description: "AdoptRequest asks for the adoption of a running VM."
      properties:
        monitor: {type: string, description: "QMP socket of the VM that nobody else uses; \"\": that of the VM that was let go here"}
        oob: {type: string, description: "a second one, for emergencies"}
        log: {type: string, description: "file with QEMU's messages"}
        check: {type: boolean, description: "only say whether it fits"}
        arguments: {type: boolean, description: "Arguments asks only for those with which QEMU makes the devices that fit."}
    AuditEntry:
      type: object
      description: "AuditEntry says who asked for what, and what came of it. The audit log holds one as a JSON object a line, in the order of their ends."
      required: [time, node, what, who, outcome, took_ms]
      properties:
        time: {type: string, format: date-time, description: "of the entry; what it tells of began TookMS earlier"}
        node: {type: string}
        pair: {type: string}
        what: {type: string, description: "the operation"}
        who: {$ref: "#/components/schemas/AuditWho"}
        args: {type: object, additionalProperties: {}}
        outcome: {type: string, description: "begun, done, failed"}
        error: {type: string}
        took_ms: {type: integer}
    AuditWho:
      type: object
      description: "AuditWho is whoever asked."
      required: [name]
      properties:
        uid: {type: integer, minimum: 0, description: "of the process at the API's socket, as the kernel knows it"}
        pid: {type: integer}
        name: {type: string, description: "of the user, of the certificate or token, or colod for what it did by itself"}
    BackupAnswer:
      type: object
      description: "BackupAnswer is one line of the answer to a BackupRequest: first the snapshot, then, if it ends before the reader, why."
      properties:
        snapshot: {$ref: "#/components/schemas/BackupSnapshot"}
        error: {type: string}
        code: {type: string, description: "of the error: temporary, or none"}
    BackupDisk:
      type: object
      description: "BackupDisk is one disk of a snapshot."
      required: [disk, size, export]
      properties:
        disk: {type: integer, description: "its index"}
        size: {type: integer, description: "that the guest sees, bytes"}
        export: {type: string, description: "its name in the NBD connection"}
    BackupMachine:
      type: object
      description: "BackupMachine is what a backup holds of a guest besides its disks."
      required: [config]
      properties:
        config: {type: string, description: "the pair's description: JSON with the keys of colod.yaml"}
        variables: {type: string, contentEncoding: base64, description: "the guest's UEFI variables"}
        no_images: {type: boolean, description: "NoImages says, in the answer to a check, that the guest does not run and its images are missing or empty."}
    BackupNote:
      type: object
      description: "BackupNote is how a backup has ended, as its command reports it for the timeline."
      required: [path]
      properties:
        path: {type: string, description: "of its first image, or where it was to go"}
        error: {type: string, description: "why it has failed"}
        pruned: {type: array, items: {type: string}, description: "see Entry"}
    BackupOutcome:
      type: object
      description: "BackupOutcome is how a regular backup of a guest has ended."
      required: [time, path]
      properties:
        time: {type: string, format: date-time, description: "of its end"}
        path: {type: string, description: "of the backup, or the directory in which it was to be made"}
        error: {type: string, description: "why it has failed"}
        node: {type: string, description: "on which it was made; colod fills this in"}
    BackupProgress:
      type: object
      description: "BackupProgress is what the reader of a snapshot says of itself, for the status."
      required: [disk, phase, done, total]
      properties:
        disk: {type: integer, description: "its index"}
        phase: {type: string, description: "copying or checking; at the end complete or failed, for the audit log"}
        done: {type: integer, description: "bytes"}
        total: {type: integer, description: "bytes"}
        error: {type: string, description: "Error is why the backup has failed."}
    BackupRequest:
      type: object
      description: "BackupRequest asks for a snapshot of a guest's disks, to be read while the guest runs."
      properties:
        no_freeze: {type: boolean, description: "NoFreeze takes it without asking the guest's agent to freeze the file systems for a moment."}
    BackupSnapshot:
      type: object
      description: "BackupSnapshot is what the disks of a guest held at one instant. It lives as long as the answer that tells of it."
      required: [id, pair, node, time, frozen, disks]
      properties:
        id: {type: string}
        pair: {type: string}
        node: {type: string, description: "that runs the guest"}
        time: {type: string, format: date-time, description: "of the snapshot"}
        frozen: {type: boolean, description: "the guest's agent had frozen its file systems"}
        note: {type: string, description: "why not"}
        disks: {type: [array, "null"], items: {$ref: "#/components/schemas/BackupDisk"}}
        machine: {type: boolean, description: "Machine says that the node gives the guest's description and UEFI variables for this snapshot."}
        stopped: {type: string, description: "Stopped is present if the guest is shut down. It is equal in two snapshots if the disks have not changed between them."}
    BackupStatus:
      type: object
      description: "BackupStatus is a backup under way."
      required: [since, disk, phase, done, total]
      properties:
        since: {type: string, format: date-time}
        disk: {type: integer, description: "its index"}
        phase: {type: string, description: "copying or checking; at the end complete or failed, for the audit log"}
        done: {type: integer, description: "bytes"}
        total: {type: integer, description: "bytes"}
        error: {type: string, description: "Error is why the backup has failed."}
        rate: {type: integer, description: "bytes per second, over the last half minute"}
        left_s: {type: integer, description: "seconds that the rest takes at that rate"}
        stalled_s: {type: integer, description: "seconds without progress, if they are ten or more; then there is no rate"}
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
        secrets: {type: array, items: {type: array, minItems: 2, maxItems: 2, items: {type: integer}}, description: "Secrets are the ranges in which an earlier release has recognised cookies, queries and passwords."}
    CardStatus:
      type: object
      description: "CardStatus is one of several network cards of a guest."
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
        stop_ms: {type: number, description: "the guest stood still"}
        cost_ms: {type: number, description: "from the request to the release of what it covers"}
        bytes: {type: integer, minimum: 0, description: "state sent"}
        delay_ms: {type: number, description: "from the divergence to the request"}
        reasons: {type: [array, "null"], items: {type: string}, description: "all that asked for it"}
        shared_by: {type: integer, description: "divergences that it healed; the cost is shared by them"}
    CheckpointRecord:
      type: object
      description: "CheckpointRecord is one checkpoint that was taken here as speaker. Times are in milliseconds."
      required: [n, time, reasons, buffer_ms, request_ms, transfer_ms, load_ms, release_ms, stop_ms, delay_ms, longest_ms, frames, output, bytes]
      properties:
        n: {type: integer, minimum: 0, description: "number within this run of colod"}
        time: {type: string, format: date-time, description: "of the request"}
        reasons: {type: [array, "null"], items: {type: string}, description: "all that asked for it"}
        buffer_ms: {type: number, description: "wait of the oldest output before the request"}
        request_ms: {type: number, description: "from the request until the guest stands still"}
        transfer_ms: {type: number, description: "from there until the other side has all of the state"}
        load_ms: {type: number, description: "from there until the guest runs again; 0 if it runs already"}
        release_ms: {type: number, description: "from there until the output is sent"}
        stop_ms: {type: number, description: "the guest stood still: transfer and load, unless it ran ahead"}
        delay_ms: {type: number, description: "all five: the wait of output that was there at the request"}
        longest_ms: {type: number, description: "wait of the frame that waited longest; 0: no frame waited"}
        ahead_ms: {type: number, description: "AheadMS is for how long the guest ran before the secondary had loaded the state. Its new output and its disk writes waited meanwhile."}
        frames: {type: integer, minimum: 0, description: "of the guest, that it let out"}
        output: {type: integer, minimum: 0, description: "bytes, of the same"}
        bytes: {type: integer, minimum: 0, description: "state sent"}
        wire_bytes: {type: integer, minimum: 0, description: "WireBytes is what that took between the nodes, where state.differences is set; else it is absent."}
        equal_bytes: {type: integer, minimum: 0, description: "EqualBytes is the part of the state that was not sent, because the secondary's guest had the same pages already."}
        zero_pages: {type: integer, minimum: 0, description: "ZeroPages is the number of its pages that hold zeros. Each is only nine bytes of the state, but takes time. With state.encryption plain they may not be counted."}
        slowed: {type: boolean, description: "Slowed says that the guest changed memory so fast that checkpoint.max_pause decided the time since the checkpoint before."}
        relaxed: {type: boolean, description: "Relaxed says that this time was longer than checkpoint.max_pause asked for, because of checkpoint.max_slowdown_percent."}
    Checkpoints:
      type: object
      description: "Checkpoints counts the checkpoints taken here as speaker, since colod started."
      required: [count, reasons, pause_ms, cost_ms, bytes]
      properties:
        count: {type: integer, minimum: 0}
        reasons: {type: [object, "null"], additionalProperties: {type: integer, minimum: 0}, description: "a checkpoint may have several"}
        pause_ms: {$ref: "#/components/schemas/Quantiles", description: "as clients notice it: from the request to the release of output, of the last 4096"}
        cost_ms: {type: number, description: "moving average from the request to the release"}
        bytes: {type: integer, minimum: 0, description: "state sent, without the first copy"}
        stop_ms: {$ref: "#/components/schemas/Quantiles", description: "StopMS is for how long the VM itself was paused, since colod started."}
        phases_ms: {type: object, additionalProperties: {$ref: "#/components/schemas/Quantiles"}, description: "PhasesMS are buffer, request, transfer, load and release, which follow each other, and delay, their sum; since colod started."}
        last: {$ref: "#/components/schemas/CheckpointRecord"}
        max_pause_ms: {type: number, description: "MaxPauseMS is checkpoint.max_pause. SlowedPercent is the share of time that checkpoints take at present, if the guest changes memory so fast that this bound decides their interval."}
        slowed_percent: {type: integer}
        recent: {type: integer, description: "Recent is the number of checkpoints in the last minute: at least the newest one, and at most 1024. It is absent unless the VM is protected."}
        missed: {type: integer, description: "Missed is how many of the recent checkpoints took longer than checkpoint.max_pause, from the request until output flows again."}
        missed_longest_ms: {type: number, description: "MissedLongestMS is the longest of these pauses."}
        missed_advice: {type: string, description: "MissedAdvice names its cause, and what would help. It is a text for people."}
    Cluster:
      type: object
      description: "Cluster is what one node knows of all nodes and pairs."
      required: [node, source, nodes, pairs]
      properties:
        node: {type: string, description: "who says it"}
        source: {type: string, description: "Source is \"registry\" for what all nodes have written in etcd, or \"links\" for what the connected nodes have told."}
        nodes: {type: [array, "null"], items: {$ref: "#/components/schemas/ClusterNode"}}
        pairs: {type: [array, "null"], items: {$ref: "#/components/schemas/Pair"}}
        problem: {type: string, description: "Problem says why Source is not the registry although there is one."}
    ClusterNode:
      type: object
      description: "ClusterNode is a node in the view of another one."
      required: [name, address, boot, updated, linked, up]
      properties:
        name: {type: string}
        address: {type: string, description: "where other nodes reach it, host:port"}
        paths: {type: array, items: {type: string}, description: "its addresses on further networks"}
        boot: {type: integer, minimum: 0, description: "run of colod"}
        updated: {type: string, format: date-time}
        colod: {type: string, description: "version"}
        domain: {type: string, description: "failure domain: nodes with the same one may fail together"}
        qemu: {type: string, description: "version"}
        accel: {type: array, items: {type: string}, description: "kvm, tcg"}
        cpu: {type: string, description: "model name of the host"}
        cpus: {type: integer}
        cpu_flags: {type: array, items: {type: string}, description: "as in /proc/cpuinfo"}
        machines: {type: array, items: {type: string}, description: "QEMU machine types"}
        models: {type: array, items: {type: string}, description: "QEMU CPU models"}
        guest_cpus: {type: array, items: {type: string}, description: "CPU models that colod chooses from and guests can have there"}
        mem_total: {type: integer, minimum: 0, description: "bytes"}
        mem_free: {type: integer, minimum: 0, description: "bytes available for guests"}
        mem_short: {type: boolean, description: "programs there wait for memory, or soon will"}
        pairs: {type: array, items: {type: string}, description: "in which it takes part"}
        running: {type: integer, description: "VMs there"}
        spare: {type: boolean, description: "takes secondaries of pairs that do not list it"}
        spare_env: {type: array, items: {type: string}, description: "names of the variables that a spare node sets for the QEMU of other nodes' guests"}
        guest_cpu_flags: {type: array, items: {type: string}, description: "GuestFlags are QEMU's flags against speculation attacks that a VM can have there."}
        maintenance: {type: string, description: "Maintenance is why the node wants no guests at present; \"\" = it does."}
        answers: {type: array, items: {type: string}, description: "Answers are what it knows that the first release did not: kinds of requests that other nodes may pass on to it, and \"differences-2\", in which its relay can read the state."}
        linked: {type: boolean, description: "Linked says that this node may connect with the answering one, Up that it does."}
        up: {type: boolean}
        link_paths: {type: array, items: {$ref: "#/components/schemas/PeerPath"}}
    ConfigChange:
      type: object
      description: "ConfigChange is one difference between the configuration file and the running daemon."
      required: [kind, applied]
      properties:
        pair: {type: string, description: "absent for keys of the node"}
        kind: {type: string, description: "added, changed, removed, pending, conflict"}
        keys: {type: array, items: {type: string}, description: "that have changed"}
        applied: {type: boolean}
        reason: {type: string, description: "why it is not applied, and what to do"}
        new_secondary: {type: string, description: "NewSecondary says why the VM is unprotected until it has been copied again; absent if it keeps its protection."}
    Cost:
      type: object
      description: "Cost is what protection has cost a guest lately, on average."
      required: [seconds, paused, waiting, checkpoints, wire]
      properties:
        seconds: {type: integer, description: "that were measured, at most 60"}
        paused: {type: number, description: "share of the time in which checkpoints paused the guest, from 0 to 1"}
        waiting: {type: number, description: "share of the time from the request of a checkpoint to the release of the output; includes the pause"}
        checkpoints: {type: number, description: "per second"}
        wire: {type: number, description: "bytes per second between the hosts: memory, disk writes, input and comparison"}
        memory: {type: integer, minimum: 0, description: "Memory is what the secondary may need on its host, in bytes: its own, and that of a checkpoint on its way."}
    Crash:
      type: object
      description: "Crash is a crash of a guest, of which a node keeps the end of the console's log and, for a guest with a screen, a picture of that."
      required: [id, time, kind, what, dir]
      properties:
        id: {type: string}
        time: {type: string, format: date-time}
        kind: {type: string, description: "panic, dump (a panic with a dump of the guest's memory), hang"}
        what: {type: string, description: "kind as a sentence"}
        dir: {type: string, description: "on the node, with console.log and screen.png"}
        screen: {type: boolean}
    Difference:
      type: object
      description: "Difference is a key in which the files of hosts differ."
      required: [key, values]
      properties:
        pair: {type: string}
        key: {type: string}
        values: {type: [object, "null"], additionalProperties: {type: string}, description: "by node"}
    DiskCopied:
      type: object
      description: "DiskCopied is what it took to make the other node's disks equal."
      required: [bytes, took_ms, changes, compared]
      properties:
        bytes: {type: integer, minimum: 0, description: "sent"}
        took_ms: {type: integer, description: "milliseconds"}
        changes: {type: boolean, description: "only what had changed, or differed"}
        compared: {type: boolean, description: "the disks were compared to find that out"}
        partly: {type: boolean, description: "Partly says that only the regions were compared that may have changed. The full comparison follows in the background."}
        read_bytes: {type: integer, minimum: 0, description: "Read is how much of its disks the primary's node has read to compare and to copy them, in bytes. The other node reads the compared part too."}
    DiskCopy:
      type: object
      description: "DiskCopy is how far the copy of a disk is."
      required: [disk, done, total, changes]
      properties:
        disk: {type: integer, description: "its index"}
        done: {type: integer, description: "bytes"}
        total: {type: integer, description: "bytes; grows while the guest writes"}
        changes: {type: boolean, description: "only what has changed is copied"}
        comparing: {type: boolean, description: "Comparing says that nothing is copied yet: both nodes find out what differs."}
        rate: {type: integer, description: "bytes per second, over the last half minute"}
        left_s: {type: integer, description: "seconds that the rest takes at that rate"}
        stalled_s: {type: integer, description: "seconds without progress, if they are ten or more; then there is no rate"}
    DiskFault:
      type: object
      description: "DiskFault is the newest error of a disk that QEMU on this node has told of."
      required: [disk, write, text, at]
      properties:
        disk: {type: integer, description: "its index; -1 if it is not known"}
        write: {type: boolean, description: "else a read or a flush"}
        text: {type: string}
        at: {type: string, format: date-time}
        stopped: {type: string, description: "Stopped says that the guest stands still because of it, and what lets it go on; \"\" = it runs."}
    DiskPart:
      type: object
      description: "DiskPart is a part of a disk."
      required: [disk, offset, length]
      properties:
        disk: {type: integer, description: "its place in the configuration, from 0"}
        offset: {type: integer}
        length: {type: integer}
    DiskResized:
      type: object
      description: "DiskResized is a disk that was enlarged while the guest runs. Sizes are in bytes."
      required: [disk, from, to]
      properties:
        disk: {type: integer, description: "its place in the configuration, from 0"}
        from: {type: integer}
        to: {type: integer}
    DiskStatus:
      type: object
      description: "DiskStatus is how the disks are, and how replicated ones are carried to the other node."
      required: [out, in]
      properties:
        out: {type: integer, minimum: 0, description: "bytes from the speaker's QEMU to the other one"}
        in: {type: integer, minimum: 0, description: "bytes back"}
        copying: {$ref: "#/components/schemas/DiskCopy", description: "under way on the speaker's node"}
        copied: {$ref: "#/components/schemas/DiskCopied", description: "Copied is the last copy from this node to another one, since colod started."}
        fault: {$ref: "#/components/schemas/DiskFault", description: "the newest that QEMU here told of, since colod started"}
        verifying: {$ref: "#/components/schemas/DiskCopy", description: "Verifying is how far a comparison of both nodes' disks is, and Verified what the last one on this node has found."}
        verified: {$ref: "#/components/schemas/DisksVerified"}
        damaged: {type: string, description: "Damaged says which node's disks are damaged, and how; \"\" if nothing is known of it."}
        parted: {type: string, description: "Parted says which hosts have disks with writes that the others lack, and how to choose between them."}
        one_copy: {type: string, description: "OneCopy says that only one host has the disks of a VM that is shut down."}
        kept: {type: array, items: {$ref: "#/components/schemas/KeptImage"}, description: "Kept are the images that this node has renamed, because a copy would have overwritten them."}
    DisksVerified:
      type: object
      description: "DisksVerified is what a comparison of both nodes' disks has found while the guest was protected. Sizes and places are in bytes."
      required: [time, took_ms, primary, secondary, compared, equal]
      properties:
        time: {type: string, format: date-time, description: "of its end"}
        took_ms: {type: integer, description: "milliseconds"}
        primary: {type: string, description: "the node that ran the guest"}
        secondary: {type: string, description: "the node whose disks were compared with its"}
        compared: {type: integer}
        equal: {type: boolean}
        differs: {type: integer, description: "Differs is how much differs, in blocks of 64 KiB, and Parts the first such parts."}
        parts: {type: array, items: {$ref: "#/components/schemas/DiskPart"}}
        busy: {type: integer, description: "Busy could not be judged: the guest wrote it whenever it was looked at. Unread cannot be read on the primary's node."}
        unread: {type: integer}
        partly: {type: boolean, description: "Partly says that a disk differs in so many places that the rest of it was not compared."}
    DivergenceInfo:
      type: object
      description: "DivergenceInfo is one divergence."
      required: [reason, flow, epoch, exact, position, frame_offset]
      properties:
        reason: {type: string}
        flow: {type: string}
        epoch: {type: integer, minimum: 0}
        exact: {type: boolean, description: "position and frame_offset are valid"}
        position: {type: integer, minimum: 0}
        frame_offset: {type: integer}
        primary: {type: string, description: "bytes from the position on, hexadecimal"}
        secondary: {type: string, description: "the same of the other side"}
        detail: {type: string}
    Divergences:
      type: object
      description: "Divergences counts the differences between the two guests' output."
      required: [count, by_reason]
      properties:
        count: {type: integer, minimum: 0}
        by_reason: {type: [object, "null"], additionalProperties: {type: integer, minimum: 0}}
        last: {$ref: "#/components/schemas/DivergenceInfo"}
    Drain:
      type: object
      description: "State is what a host keeps from colod host drain until colod host resume has finished."
      required: [drained]
      properties:
        drained: {type: boolean, description: "Drained says that the host takes no VM and no secondary."}
        primaries: {type: array, items: {type: string}, description: "Primaries are the VMs that ran on the host, and that are to return."}
        secondaries: {type: array, items: {type: string}, description: "Secondaries are the VMs whose secondary was on the host."}
        unsaved: {type: string, description: "Unsaved says why the state is not on the host's disk, so that a restart would lose it. Requests need not have it."}
    Entry:
      type: object
      description: "Entry is one thing that happened. Its sentence is what, followed by rest."
      required: [id, order, time, host, kind, level, what, rest]
      properties:
        id: {type: string}
        order: {type: integer, description: "sorts the entries; an effect follows its cause even if the hosts' clocks differ"}
        time: {type: string, format: date-time}
        host: {type: string, description: "that wrote the entry"}
        vm: {type: string, description: "absent for hosts, the witness, and settings of the whole site"}
        about: {type: string, description: "About is the host that has gone or returned, or \"the witness\". For a start or a move, it is the host that had the VM."}
        kind: {type: string, description: "Kind is moved, recovered, started, restarted, protected, unprotected, stopped, note, and so on. More may be added."}
        cause: {type: string, description: "such as request, host-lost or qemu-ended; absent if it is not known"}
        level: {type: string, description: "info, or warning for what a fault has caused"}
        waited_ms: {type: integer, description: "for how long no output left the VM; absent if that was not measured"}
        down_ms: {type: integer, description: "for how long the VM, the host or the witness was gone, with a VM's shutdown and without its boot"}
        path: {type: string, description: "of a backup, on the host that wrote the entry"}
        pruned: {type: array, items: {type: string}, description: "directories of older backups that were deleted for it"}
        what: {type: string, description: "such as \"web1 moved to b\"; a reader may add the time, in its own zone"}
        rest: {type: string, description: "such as \", because a stopped answering. Clients waited 0.4 s.\""}
        replaces: {type: array, items: {type: string}, description: "IDs of the steps that this entry sums up; they are not listed any more"}
    Error:
      type: object
      required: [error]
      properties:
        error: {type: string}
        code: {type: string, description: "temporary or no_disks, in some refusals of a backup; wrong_change"}
    Event:
      type: object
      description: "Event is one change of a pair's state on this node."
      required: [id, time, pair, from, state, role, generation, reason]
      properties:
        id: {type: integer, minimum: 0, description: "grows, also over restarts of colod"}
        time: {type: string, format: date-time}
        pair: {type: string}
        from: {type: string}
        state: {type: string}
        role: {type: string}
        generation: {type: integer, minimum: 0}
        reason: {type: string}
        routine: {type: boolean, description: "begin or end of a checkpoint; not kept"}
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
        path: {type: string, description: "of a directory on it"}
        size: {type: integer, minimum: 0, description: "bytes"}
        free: {type: integer, minimum: 0, description: "bytes"}
    Flow:
      type: object
      description: "Flow names a connection, from the guest's side."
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
        outgoing: {type: boolean, description: "Outgoing says that the guest is the client of the connection."}
        text: {type: string}
    GuestClock:
      type: object
      description: "GuestClock is the guest's clock compared with its host's."
      required: [set]
      properties:
        lag_ms: {type: number, description: "how far it is behind, below 0 if it is ahead; nil: unknown"}
        set: {type: integer, minimum: 0, description: "how often colod has set it forward"}
        problem: {type: string, description: "why it cannot be read or set"}
        answered: {type: string, format: date-time, description: "Answered is when the guest's agent last told the time."}
    GuestDetails:
      type: object
      description: "GuestDetails is what one node keeps on disk about a guest."
      required: [node, reports, causes, snapshots]
      properties:
        node: {type: string}
        reports: {type: [array, "null"], items: {$ref: "#/components/schemas/Report"}, description: "the last 50, oldest first, without the guest's bytes"}
        causes: {type: [object, "null"], additionalProperties: {type: integer, minimum: 0}, description: "of divergences, since colod started"}
        snapshots: {type: [array, "null"], items: {$ref: "#/components/schemas/Snapshot"}}
        no_snapshots: {type: string, description: "NoSnapshots says why snapshots cannot be listed."}
        settings: {type: object, additionalProperties: {type: string}, description: "Settings are all keys of the VM with the values in force on this host. Those of vm.env and fencing.command are hidden."}
    GuestMachine:
      type: object
      description: "GuestMachine is the virtual hardware of a guest."
      required: [nodes, memory, smp, disks, cards]
      properties:
        nodes: {type: [array, "null"], items: {type: string}, description: "that its description lists"}
        memory: {type: integer, minimum: 0, description: "bytes"}
        smp: {type: integer, description: "processors"}
        disks: {type: [array, "null"], items: {$ref: "#/components/schemas/MachineDisk"}}
        cards: {type: [array, "null"], items: {$ref: "#/components/schemas/MachineCard"}}
    GuestSize:
      type: object
      description: "GuestSize is how much memory and how many processors the guest has, or had last, and what this node's configuration says. The node that starts a guest decides."
      required: [memory, smp, config_memory, config_smp, next_memory, next_smp]
      properties:
        memory: {type: integer, description: "bytes"}
        smp: {type: integer, description: "processors"}
        config_memory: {type: integer}
        config_smp: {type: integer}
        next_memory: {type: integer, description: "when this node starts the guest"}
        next_smp: {type: integer}
    HandoverRequest:
      type: object
      description: "HandoverRequest asks a node to prepare for the end of its host."
      properties:
        within: {type: string, description: "how long it may take, such as 5m"}
    Issue:
      type: object
      description: "Issue is one thing that needs attention."
      required: [code, level, why]
      properties:
        code: {type: string, description: "stable: the code of a verdict, the name of an alert, or see docs/reference/verdicts.md"}
        level: {type: string, description: "notice, warning or critical"}
        why: {type: string}
        advice: {type: string}
        vm: {type: string, description: "that it concerns"}
        host: {type: string, description: "that has found it"}
        key: {type: string, description: "tells issues with the same code apart"}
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
      description: "KeptImage is an image that may hold data which the VM's present disk lacks. colod never deletes it."
      required: [host, disk, path, image, reason, written]
      properties:
        host: {type: string}
        disk: {type: integer}
        path: {type: string}
        image: {type: string, description: "the path that it had"}
        reason: {type: string}
        written: {type: string, format: date-time, description: "when it was changed last"}
        since: {type: string, format: date-time, description: "when it was renamed, if that is known"}
    MachineCard:
      type: object
      description: "MachineCard is a network card of a guest."
      required: [mac, bridge]
      properties:
        mac: {type: string}
        bridge: {type: string}
        ips: {type: array, items: {type: string}, description: "seen in the guest's traffic, or reported by its agent"}
    MachineDisk:
      type: object
      description: "MachineDisk is a disk of a guest."
      required: [path, size, kind]
      properties:
        path: {type: string}
        size: {type: integer, description: "that the guest sees, bytes"}
        kind: {type: string, description: "replicated or shared"}
    MaintenanceInfo:
      type: object
      description: "MaintenanceInfo is a pair's maintenance mode."
      required: [why, since]
      properties:
        why: {type: string}
        since: {type: string, format: date-time}
    MemoryCopied:
      type: object
      description: "MemoryCopied is what it took to copy the memory."
      required: [bytes, took_ms, slowed_ms]
      properties:
        bytes: {type: integer, minimum: 0, description: "sent"}
        took_ms: {type: integer, description: "milliseconds"}
        slowed_ms: {type: integer, description: "milliseconds of processor time that were taken from the guest, of each of its processors"}
    MemoryCopy:
      type: object
      description: "MemoryCopy is how far the copy is."
      required: [done, total]
      properties:
        done: {type: integer, description: "bytes that the other node has; fewer again when the guest changes them"}
        total: {type: integer, description: "bytes"}
        rate: {type: integer, description: "bytes per second, over the last half minute"}
        left_s: {type: integer, description: "seconds that the rest takes at that rate"}
        stalled_s: {type: integer, description: "seconds without progress, if they are ten or more; then there is no rate"}
        changes: {type: integer, description: "bytes per second that the guest changes"}
        slowed_percent: {type: integer, description: "Slowed is the share of its processor time that is taken from the guest until the copy ends: it changes memory faster than the network carries it."}
    MemoryStatus:
      type: object
      description: "MemoryStatus is how the guest's memory gets to the other node for the first time, and what that costs the guest."
      properties:
        copying: {$ref: "#/components/schemas/MemoryCopy", description: "under way on the speaker's node"}
        copied: {$ref: "#/components/schemas/MemoryCopied", description: "the last copy from this node to another one, since colod started"}
    Misfit:
      type: object
      description: "Misfit is one thing that keeps a running VM from being adopted."
      required: [what, read, cure]
      properties:
        what: {type: string, description: "what does not fit"}
        read: {type: string, description: "where it was read"}
        cure: {type: string}
    NodeStatus:
      type: object
      description: "NodeStatus is what a node says of itself and its pairs."
      required: [node, version, since, pairs, supervision]
      properties:
        node: {type: string}
        version: {type: string}
        since: {type: string, format: date-time, description: "start of this colod"}
        pairs: {type: [array, "null"], items: {$ref: "#/components/schemas/PairStatus"}}
        supervision: {type: [array, "null"], items: {$ref: "#/components/schemas/SupervisedPart"}, description: "Supervision are the parts of the node that are watched, by name."}
        warnings: {type: array, items: {$ref: "#/components/schemas/Problem"}, description: "Warnings are mistakes in the configuration with which colod runs, but is not safe; colod config check refuses them."}
        fallbacks: {type: array, items: {$ref: "#/components/schemas/Fallback"}, description: "Fallbacks are the ways in which this host works slower or weaker than the manual says, for all its VMs."}
    NotifyAnswer:
      type: object
      description: "NotifyAnswer is what came of a test message."
      required: [tried]
      properties:
        tried: {type: [array, "null"], items: {$ref: "#/components/schemas/NotifyTry"}, description: "one for each way that is configured"}
    NotifyTry:
      type: object
      description: "NotifyTry is one way that a test message took."
      required: [way, ok, answer]
      properties:
        way: {type: string, description: "mail, webhook, command"}
        ok: {type: boolean}
        answer: {type: string, description: "of the receiver, or why there is none"}
    OpRequest:
      type: object
      description: "OpRequest is the body of an operation on a pair."
      properties:
        grace: {type: string, description: "stop, delete: how long the guest may take to shut itself down; default vm.grace"}
        target: {type: string, description: "migrate: the node"}
        role: {type: string, description: "migrate: speaker, secondary, or \"\" for what it is not yet"}
        on: {type: boolean, description: "maintenance: on or off; start: a deleted guest too"}
        force: {type: boolean, description: "start: also from older disks, or a guest that was released on another node, where it may still run; switchover, migrate: also to a node that clients cannot reach, or whose disks are damaged"}
        why: {type: string, description: "maintenance: a sentence for the status"}
        orderly: {type: boolean, description: "Orderly is for restart: a VM that does not shut down within grace is not killed, and the request fails."}
    Overview:
      type: object
      description: "Overview is the whole site as one node finds it: all hosts, the witness, and each guest with the figures of its primary."
      required: [node, witness, hosts, guests]
      properties:
        node: {type: string, description: "that answers"}
        witness: {type: [array, "null"], items: {type: string}, description: "addresses of etcd; none with the arbiter file"}
        hosts: {type: [array, "null"], items: {$ref: "#/components/schemas/OverviewHost"}}
        guests: {type: [array, "null"], items: {$ref: "#/components/schemas/OverviewGuest"}}
        witness_verdict: {$ref: "#/components/schemas/Verdict", description: "WitnessVerdict says whether the hosts can use the witness."}
    OverviewGuest:
      type: object
      description: "OverviewGuest is one guest of the site."
      required: [status, primary, here]
      properties:
        status: {$ref: "#/components/schemas/PairStatus", description: "Status is that of the primary's node, unless there is a note. Its last_backup is the newest of all hosts."}
        primary: {type: string, description: "node that runs the guest, or ran it last"}
        note: {type: string, description: "Note says why the figures are not the primary's."}
        stale: {type: boolean, description: "Stale says that no host of the guest can be reached: the state is the last known."}
        here: {type: boolean, description: "Here says that the answering node has a part in the guest, and so accepts operations on it."}
        machine: {$ref: "#/components/schemas/GuestMachine"}
        cost: {$ref: "#/components/schemas/Cost"}
        crash: {$ref: "#/components/schemas/Crash", description: "Crash is the newest that any host keeps, and CrashNode is that host."}
        crash_node: {type: string}
        kept: {type: array, items: {$ref: "#/components/schemas/KeptImage"}, description: "Kept are the kept images of all hosts that answer."}
    OverviewHost:
      type: object
      description: "OverviewHost is one host of the site."
      required: [name, up]
      properties:
        name: {type: string}
        up: {type: boolean, description: "it is the answering node, or connected with it"}
        problem: {type: string, description: "Problem says why the host could not be asked. Its other values are then the last known, or absent."}
        version: {type: string}
        since: {type: string, format: date-time, description: "start of colod there"}
        cpus: {type: integer}
        mem_total: {type: integer, minimum: 0, description: "bytes"}
        mem_free: {type: integer, minimum: 0, description: "bytes available for guests"}
        storage: {type: array, items: {$ref: "#/components/schemas/FileSystem"}, description: "of the images and of state_dir"}
        supervision: {type: array, items: {$ref: "#/components/schemas/SupervisedPart"}}
        warnings: {type: array, items: {$ref: "#/components/schemas/Problem"}}
        page: {type: string, description: "Page is the URL of the host's web page; absent without api.listen."}
        verdict: {$ref: "#/components/schemas/Verdict", description: "Verdict says how the host is. What concerns a VM or the witness is in their verdicts."}
    Pair:
      type: object
      description: "Pair is a pair's record together with what its nodes see."
      required: [name, record, views]
      properties:
        name: {type: string}
        record: {$ref: "#/components/schemas/Record", description: "does not exist if there is none yet"}
        broken: {type: string, description: "why the record cannot be read"}
        views: {type: [array, "null"], items: {$ref: "#/components/schemas/View"}, description: "ordered by node"}
    PairStatus:
      type: object
      description: "PairStatus is where a node stands with one pair."
      required: [pair, node, state, role, speaker, standby, generation, mode, peer, peers, checkpoints, divergences, released, hold_us, path, reason, since]
      properties:
        pair: {type: string}
        node: {type: string}
        state: {type: string, description: "see docs/reference/states.md"}
        role: {type: string, description: "none, speaker, secondary"}
        speaker: {type: string}
        standby: {type: string}
        generation: {type: integer, minimum: 0}
        mode: {type: string}
        peer: {$ref: "#/components/schemas/Peer", description: "the other node of the session or the record, else the first of the list"}
        peers: {type: [array, "null"], items: {$ref: "#/components/schemas/Peer"}, description: "all other nodes that have to do with the pair"}
        identity: {$ref: "#/components/schemas/VMIdentity", description: "Identity tells the VM from others with its name. It is absent until the host has reached the witness once."}
        maintenance: {$ref: "#/components/schemas/MaintenanceInfo", description: "Maintenance says why what happens by itself is held; nil = it is not."}
        paused: {type: boolean, description: "Paused says that the guest stands still by its operator's wish."}
        halted: {type: string, description: "Halted says why the VM has stopped by itself, such as after a crash of the guest's system, or on a full disk."}
        grace_ms: {type: integer, description: "GraceMS is how long the VM may take to shut itself down."}
        killed: {type: string, description: "Killed says why colod had to kill the VM instead of shutting it down. It is set while the VM is stopped, and in the answer to a restart."}
        crashes: {type: array, items: {$ref: "#/components/schemas/Crash"}, description: "Crashes are those of the guest of which this node keeps the last moment, the latest first."}
        loses: {type: string, description: "Loses says what would be lost if the guest was started from this node's disks; \"\" while it runs, or may run, on some node."}
        unreachable: {type: string, description: "Unreachable says why clients cannot reach the guest on this node, such as a bridge without a carrier; \"\" if nothing is known of it."}
        ends_with_host: {type: boolean, description: "EndsWithHost says that the guest runs on this node and no other node has a copy: a reboot of this host shuts it down."}
        checkpoints: {$ref: "#/components/schemas/Checkpoints"}
        divergences: {$ref: "#/components/schemas/Divergences"}
        released: {$ref: "#/components/schemas/Released"}
        hold_us: {$ref: "#/components/schemas/Quantiles", description: "from the kernel's receipt to the release, microseconds"}
        pending: {type: array, items: {type: string}, description: "Pending are settings that wait for the next start of the guest, each as KEY=VALUE."}
        undone: {type: string, description: "Undone names the settings that were taken back because the VM did not start with them, and why."}
        fallbacks: {type: array, items: {$ref: "#/components/schemas/Fallback"}, description: "Fallbacks are the ways in which this VM runs or is protected slower or weaker than the manual says, here or on its other host."}
        screen: {type: boolean, description: "Screen says that the guest has a screen."}
        clock: {$ref: "#/components/schemas/GuestClock", description: "Clock is that of the guest, on the node of the primary; nil for a guest without an agent of which colod knows."}
        time_lost_ms: {type: integer, description: "TimeLostMS is how long pauses have stopped the guest's clock at least, on the node of the primary, while colod cannot set the clock."}
        vm: {$ref: "#/components/schemas/VMStatus"}
        size: {$ref: "#/components/schemas/GuestSize", description: "where it differs from this node's configuration"}
        queue: {$ref: "#/components/schemas/QueuePlace", description: "while its copy waits for those of other VMs"}
        memory: {$ref: "#/components/schemas/MemoryStatus", description: "copied from here, or being copied"}
        disks: {$ref: "#/components/schemas/DiskStatus", description: "of a guest with replicated ones in a session, or with a fault"}
        backup: {$ref: "#/components/schemas/BackupStatus", description: "of the disks, under way on this node"}
        path: {$ref: "#/components/schemas/PathInfo"}
        last_backup: {$ref: "#/components/schemas/BackupOutcome", description: "LastBackup is the last regular backup that has failed on this node, or succeeded on any."}
        newest_backup: {$ref: "#/components/schemas/BackupOutcome", description: "NewestBackup is the newest backup that has succeeded on any host, whoever made it."}
        backup_overdue: {type: string, description: "BackupOverdue says, on the host that is to make them, that two nightly backups are missing."}
        stopped_on: {type: string, description: "StoppedOn is the host that ran the guest last, if it is shut down and neither deleted nor released."}
        starts_after: {type: string, description: "StartsAfter says why a guest that is off is to run again, such as \"a reboot\". colod starts it as soon as it can."}
        cards: {type: array, items: {$ref: "#/components/schemas/CardStatus"}, description: "Cards are the guest's network cards if it has several; path and released are of all of them."}
        reason: {type: string, description: "why it is in this state"}
        cause: {type: string, description: "Cause is the kind of Reason, for programs: drained, must-keep-image, start-failed, unusable-image or other. Earlier releases leave it out, and later ones may add values."}
        since: {type: string, format: date-time, description: "of this state; a checkpoint does not count as a change"}
        problem: {type: string, description: "Problem says which part of the pair does not answer; the values are those that were known last."}
        ended: {type: string, description: "Ended says why no host is to run the VM: stopped, deleted or released."}
        verdict: {$ref: "#/components/schemas/Verdict", description: "Verdict says how the VM is as a whole, and is the same on every host. What other hosts contribute may be a second old. It is absent in the answer to an operation."}
    PathInfo:
      type: object
      description: "PathInfo is what the data path does."
      required: [role, mode, held, budget_ms, mirrored, rewritten, link_in, link_out]
      properties:
        role: {type: string, description: "idle, muted, solo, primary, secondary"}
        mode: {type: string, description: "pass, steal, steal-both, mute"}
        held: {type: integer, description: "frames held now"}
        budget_ms: {type: number}
        mirrored: {type: integer, minimum: 0, description: "input frames"}
        rewritten: {type: integer, description: "connections that lived through a takeover"}
        link_in: {type: integer, minimum: 0, description: "bytes"}
        link_out: {type: integer, minimum: 0}
    Peer:
      type: object
      description: "Peer is another node as seen from here."
      required: [node, up, rtt_us]
      properties:
        node: {type: string}
        up: {type: boolean}
        rtt_us: {type: number, description: "of heartbeats, microseconds"}
        version: {type: string}
        error: {type: string, description: "Error is why there is no connection, such as a certificate that does not fit."}
        state: {type: string, description: "of the pair there, as it said last"}
        ready: {type: boolean, description: "would run a secondary"}
        paths: {type: array, items: {$ref: "#/components/schemas/PeerPath"}}
    PeerPath:
      type: object
      description: "PeerPath is one path to another node, as the heartbeats see it."
      required: [path, local, addr, up, rtt_p50_us, rtt_p99_us, sent, lost, heard_ms]
      properties:
        path: {type: integer, description: "0 is that of the node's address"}
        local: {type: string}
        addr: {type: string}
        up: {type: boolean}
        rtt_p50_us: {type: number, description: "of the last 512, microseconds"}
        rtt_p99_us: {type: number}
        sent: {type: integer, minimum: 0}
        lost: {type: integer, minimum: 0}
        heard_ms: {type: number, description: "ago; below 0: never"}
        trouble: {type: string, description: "full or lossy, by the last 512 round trips"}
        error: {type: string}
    Point:
      type: object
      description: "Point is what a pair did in one interval of the series. Rates are per second."
      required: [id, time, state, role, frames, bytes, mirrored, link_in, link_out, state_bytes, delay_p50_us, delay_p99_us, hold_p50_us, hold_p99_us, stop_p50_ms, stop_max_ms, held, checkpoints, divergences]
      properties:
        id: {type: integer, minimum: 0, description: "grows by one"}
        time: {type: string, format: date-time, description: "end of the interval"}
        state: {type: string}
        role: {type: string}
        frames: {type: number, description: "released, per second"}
        bytes: {type: number, description: "released, per second"}
        mirrored: {type: number}
        link_in: {type: number, description: "bytes per second"}
        link_out: {type: number, description: "bytes per second"}
        state_bytes: {type: number, description: "of checkpoints, bytes per second"}
        delay_p50_us: {type: number, description: "of frames released in the interval, microseconds; 0: none"}
        delay_p99_us: {type: number}
        hold_p50_us: {type: number}
        hold_p99_us: {type: number}
        stop_p50_ms: {type: number, description: "of checkpoints in the interval, milliseconds; 0: none"}
        stop_max_ms: {type: number}
        held: {type: integer, description: "frames held at the end"}
        checkpoints: {type: integer, minimum: 0}
        divergences: {type: integer, minimum: 0}
        by_reason: {type: object, additionalProperties: {type: integer, minimum: 0}, description: "divergences of the interval"}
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
        line: {type: integer, description: "from 1; 0 when the problem has no place, such as an empty file"}
        column: {type: integer, description: "from 1"}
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
      description: "QueuePlace is where a VM stands among the copies that wait on its host."
      required: [place]
      properties:
        place: {type: integer, description: "1 is the next"}
        left_s: {type: integer, description: "seconds until all VMs of this host are protected, without disks that are not being copied yet"}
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
      description: "ReleaseRequest asks colod to let a guest go."
      properties:
        force: {type: boolean, description: "Force lets it go although connections end with that: those that lived through a takeover and that colod has to rewrite."}
    Released:
      type: object
      description: "Released counts what was let out, since colod started."
      required: [frames, bytes, agreed, covered, alone]
      properties:
        frames: {type: integer, minimum: 0}
        bytes: {type: integer, minimum: 0}
        agreed: {type: integer, minimum: 0, description: "frames, since both guests said them"}
        covered: {type: integer, minimum: 0, description: "frames, by a checkpoint"}
        alone: {type: integer, minimum: 0, description: "frames, by the record's authority"}
    ReloadAnswer:
      type: object
      description: "ReloadAnswer is the result of reading the configuration file again."
      required: [file, changes]
      properties:
        file: {type: string, description: "that was read"}
        changes: {type: [array, "null"], items: {$ref: "#/components/schemas/ConfigChange"}, description: "empty if the daemon already runs with all of the file"}
        warnings: {type: array, items: {type: string}, description: "Warnings are what the hosts have found in their trials of the changes, and is no reason to refuse them."}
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
        number: {type: integer, minimum: 0, description: "grows by one with each report of a pair on a node"}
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
        card: {type: string, description: "MAC address of the network card; absent if the guest has one only"}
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
        tolerances: {type: [array, "null"], items: {$ref: "#/components/schemas/ToleranceUses"}, description: "since colod started"}
    RestoreDisk:
      type: object
      description: "RestoreDisk is one disk of a backup."
      required: [disk, size, bytes]
      properties:
        disk: {type: integer, description: "its index; -1: the guest's only replicated disk"}
        size: {type: integer, description: "that the guest sees, bytes"}
        bytes: {type: integer, description: "that are not zeros"}
    RestoreRequest:
      type: object
      description: "RestoreRequest describes the backup that a guest is to be restored from."
      properties:
        time: {type: string, format: date-time, description: "of the backup"}
        disks: {type: [array, "null"], items: {$ref: "#/components/schemas/RestoreDisk"}}
        variables: {type: string, contentEncoding: base64, description: "the guest's UEFI variables; none: it keeps those that it has"}
    RollbackRequest:
      type: object
      description: "RollbackRequest asks for a rollback."
      properties:
        boot: {type: boolean, description: "Boot starts the guest from the disks of the snapshot, also if the snapshot has its memory."}
        force: {type: boolean, description: "Force accepts a foreign snapshot."}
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
      description: "SeriesAnswer is what a pair did lately."
      required: [pair, every_ms, points]
      properties:
        pair: {type: string}
        every_ms: {type: integer, description: "time between two points"}
        points: {type: [array, "null"], items: {$ref: "#/components/schemas/Point"}}
    Session:
      type: object
      required: [name, role]
      properties:
        name: {type: string}
        role: {type: string}
    Setting:
      type: object
      description: "Setting is a key that has one value on all hosts, whatever their files say."
      required: [key, value]
      properties:
        pair: {type: string, description: "absent for keys of the whole site"}
        key: {type: string}
        value: {type: string, description: "without secrets"}
        pending: {type: boolean, description: "it waits for the guest's next start"}
        time: {type: string, format: date-time, description: "of the change"}
        node: {type: string, description: "on which it was made"}
        by: {type: string}
        effect: {type: string, description: "Effect is in the answer to a change: at-once, next-copy, next-start or new-secondary."}
    SignIn:
      type: object
      required: [token]
      properties:
        token: {type: string}
    Site:
      type: object
      description: "Site is the description that all hosts share, as one host has it."
      required: [node, revision, pairs, settings, differences, hosts]
      properties:
        node: {type: string}
        revision: {type: integer, minimum: 0, description: "grows with every change"}
        pairs: {type: [array, "null"], items: {type: string}}
        settings: {type: [array, "null"], items: {$ref: "#/components/schemas/Setting"}, description: "what the hosts' files do not say"}
        differences: {type: [array, "null"], items: {$ref: "#/components/schemas/Difference"}, description: "Differences are keys without a setting in which the hosts' files differ. Each host uses its own value."}
        hosts: {type: [array, "null"], items: {$ref: "#/components/schemas/SiteHost"}}
        problem: {type: string, description: "Problem says why this may not be the newest description."}
    SiteAnswer:
      type: object
      description: "SiteAnswer confirms a change: the witness and this host's disk have it."
      required: [revision, changed, hosts]
      properties:
        revision: {type: integer, minimum: 0}
        changed: {type: [array, "null"], items: {$ref: "#/components/schemas/Setting"}, description: "the keys of the request, with their values now"}
        hosts: {type: [array, "null"], items: {$ref: "#/components/schemas/SiteHost"}}
        new_secondary: {type: string, description: "NewSecondary says why the VM is unprotected until it has been copied again; absent if it keeps its protection."}
    SiteChange:
      type: object
      description: "SiteChange changes one guest, or the keys of the whole site. All of it is done, or nothing."
      properties:
        pair: {type: string, description: "absent for notify, backup and api.listen"}
        set: {type: object, additionalProperties: {type: string}, description: "Set has values by key, such as \"vm.memory\": \"4G\". Lists are written as in YAML. For a key of the site that names a file, the value is the file's content."}
        append: {type: object, additionalProperties: {type: string}, description: "items for the end of lists"}
        unset: {type: array, items: {type: string}, description: "keys that get the value of the file again"}
        add_disk: {type: string, description: "size of a new, empty disk"}
        remove: {type: boolean, description: "takes a deleted guest from all hosts"}
        images: {type: boolean, description: "with remove: its images are deleted too"}
        remove_disk: {type: integer, description: "RemoveDisk is the number of the last disk, which the VM loses at its next start. Its images stay."}
        add_card: {type: object, additionalProperties: {type: string}, description: "AddCard has keys of network for a card that the VM gets at its next start. It may be empty."}
        remove_card: {type: integer, description: "RemoveCard is the number of the last network card, which the VM loses at its next start. -1 stands for that number."}
        once: {type: boolean, description: "Once makes set and append last for one start. Then the former values are pending."}
        entry: {type: string, description: "Entry is a new VM's, as a mapping in YAML. Its other hosts try it, and get it unless check is set. It goes with no other change, and only over the socket."}
        check: {type: boolean, description: "with entry: nothing is changed"}
        here: {type: boolean, description: "Here gives Entry to this host instead, which then starts the VM. With Check, all hosts try it."}
        thin: {type: boolean, description: "Thin allows a disk to be enlarged beyond the free space of a host."}
        keep: {type: boolean, description: "Keep says that the entry in this host's file is a new guest, although it equals that of a removed one."}
        add_host: {type: string, description: "AddHost names a connected host that is to carry every VM. It goes with no other change, and only over the socket."}
        host_address: {type: string, description: "HostAddress is, with AddHost, the IP address of a machine that is being set up under that name. The request then only frees the name, if it is that of a removed host."}
        remove_host: {type: string, description: "RemoveHost names a host to take out of the site, like AddHost. If VMs depend on it, or with Check, nothing is changed: the answer has no revision, and the VMs are that host's open changes."}
        force: {type: boolean, description: "Force removes a lost host although VMs depend on it."}
        restored_id: {type: string, description: "RestoredID gives the VM the ID of the one whose backup it was restored from. It goes with no other change."}
    SiteHost:
      type: object
      description: "SiteHost is what one host has made of the description."
      required: [node, revision]
      properties:
        node: {type: string}
        revision: {type: integer, minimum: 0, description: "that it has; 0 if it was not reached"}
        unreached: {type: string, description: "Unreached says why the host was not reached. It catches up when it is back."}
        open: {type: array, items: {$ref: "#/components/schemas/ConfigChange"}, description: "Open are conflicts, and changes that the host has not applied. It keeps trying the latter."}
        warnings: {type: array, items: {type: string}, description: "Warnings are what the host has found in its trial of this change, and is no reason to refuse it."}
        new_secondary: {type: string, description: "NewSecondary says, in the answer to a trial, why the change would cost the VM its secondary."}
        deleted: {type: array, items: {type: string}, description: "Deleted are the files that the host has deleted for this change."}
        kept: {type: object, additionalProperties: {type: string}, description: "Kept are the files of a removed VM that stay on the host, each with the reason."}
        entry: {type: string, description: "Entry is, in the answer to a new entry, the host's form of it."}
        free: {type: integer, description: "Free is, in that answer, the bytes that are free for its images."}
        files: {type: object, additionalProperties: {type: boolean}, description: "Files tells, in the answer to a trial, which of the VM's new files the host has."}
        fetching: {type: string, description: "Fetching says how far the host is with a CD image that it gets from another one."}
    Snapshot:
      type: object
      description: "Snapshot is what the disks of a guest held at one moment, and perhaps its memory. It is kept until it is deleted."
      required: [name, time, frozen, memory, bytes, nodes, disks]
      properties:
        name: {type: string}
        time: {type: string, format: date-time, description: "that the disks are of"}
        frozen: {type: boolean, description: "the guest's agent had frozen its file systems"}
        note: {type: string, description: "why not"}
        memory: {type: boolean, description: "it has the guest's memory as well"}
        bytes: {type: integer, description: "that it takes on a node"}
        nodes: {type: [array, "null"], items: {type: string}, description: "that have it"}
        foreign: {type: boolean, description: "Foreign says that it is of a deleted VM with the same name and the same paths."}
        missing: {type: string, description: "Missing is why the other node does not have it yet, in the answer to the request for it."}
        killed: {type: string, description: "Killed is, in the answer to a rollback or a restore, why colod had to kill the VM instead of shutting it down."}
        booted: {type: string, description: "Booted is, in the answer to a rollback, why the guest has not gone on with the memory of the snapshot."}
        disks: {type: [array, "null"], items: {$ref: "#/components/schemas/SnapshotDisk"}}
    SnapshotAnswer:
      type: object
      description: "SnapshotAnswer is one line of the answer to a SnapshotRequest or a rollback: how far it is, and at the end the result or why there is none."
      properties:
        progress: {$ref: "#/components/schemas/SnapshotProgress"}
        result: {$ref: "#/components/schemas/Snapshot", description: "Result is the snapshot. Of a rollback it is that of the replaced disks."}
        error: {type: string}
    SnapshotDisk:
      type: object
      description: "SnapshotDisk is one disk of a snapshot."
      required: [disk, size, format]
      properties:
        disk: {type: integer, description: "its place in the configuration, from 0"}
        size: {type: integer, description: "that the guest sees, bytes"}
        format: {type: string, description: "of its image: qcow2 or raw"}
        path: {type: string, description: "of its image on the primary's node; empty if it is not there"}
    SnapshotProgress:
      type: object
      description: "SnapshotProgress is how far something is that takes long."
      required: [what, done, total]
      properties:
        what: {type: string}
        done: {type: integer, description: "bytes"}
        total: {type: integer, description: "bytes; 0: it has no size"}
    SnapshotRequest:
      type: object
      description: "SnapshotRequest asks for a snapshot."
      properties:
        name: {type: string, description: "empty: made of the time"}
        no_freeze: {type: boolean, description: "NoFreeze takes it without asking the guest's agent to freeze the file systems for a moment."}
        memory: {type: boolean, description: "Memory saves the guest's memory as well. The guest is not protected meanwhile."}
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
      description: "SupervisedPart is how a part of the node is."
      required: [part, state, since, actions]
      properties:
        part: {type: string, description: "pair/NAME/loop, .../proxy, .../vm, .../pace, .../guest, .../output, node/NAME, node/NAME/path/N, arbiter, arbiter/PART, heartbeats"}
        state: {type: string, description: "new, ok, suspect, failed"}
        since: {type: string, format: date-time}
        reason: {type: string}
        actions: {type: integer, minimum: 0, description: "taken, since the part is watched"}
        last_action: {type: string, description: "and its outcome"}
    Timeline:
      type: object
      description: "List is what happened, as all hosts know it."
      required: [digest, entries]
      properties:
        digest: {type: string, description: "changes with every new entry"}
        entries: {type: [array, "null"], items: {$ref: "#/components/schemas/Entry"}, description: "oldest first"}
        last_takeover: {$ref: "#/components/schemas/Entry", description: "LastTakeover is the newest entry in which a VM went to another host because of a fault, however old it is."}
        moved_along: {type: array, items: {$ref: "#/components/schemas/Entry"}, description: "MovedAlong are the takeovers of other VMs by the same host in the minute before that, oldest first."}
        last_outage: {type: array, items: {$ref: "#/components/schemas/Entry"}, description: "LastOutage is the newest entry in which a fault interrupted a VM, after those of other VMs in the minute before."}
    Timing:
      type: object
      description: "Timing says when the two sides spoke, each by its own host's clock."
      required: [held_us]
      properties:
        primary: {type: string, format: date-time}
        secondary: {type: string, format: date-time}
        held_us: {type: integer, description: "how long the primary's frame had waited"}
    ToleranceUses:
      type: object
      description: "ToleranceUses counts the uses of one rule."
      required: [name, uses, bytes, followed]
      properties:
        name: {type: string}
        uses: {type: integer, minimum: 0}
        bytes: {type: integer, minimum: 0, description: "that differed and were hidden"}
        followed: {type: integer, minimum: 0, description: "divergences in connections in which it had hidden something"}
    Trial:
      type: object
      description: "Trial is the guest of a trial."
      required: [pair, mac, ipv4, ipv6, target, nodes]
      properties:
        pair: {type: string}
        mac: {type: string}
        ipv4: {type: string}
        ipv6: {type: string}
        target: {type: string, description: "address for clients on this host"}
        full: {type: boolean, description: "as requested, unless the other node has an earlier release"}
        nodes: {type: [array, "null"], items: {$ref: "#/components/schemas/TrialNode"}, description: "the asked one first"}
    TrialLook:
      type: object
      description: "TrialLook asks how the guest of a trial is, which also lets it run for another minute."
      properties:
        sight: {type: boolean, description: "find out whether the guest answers both nodes; takes some seconds if it does not"}
        step: {type: string, description: "Step is protect, move or silence. The node On, which runs the primary of a full trial, does that first."}
        on: {type: string}
        client: {type: boolean, description: "Client lets the other node keep a connection to the guest."}
    TrialNode:
      type: object
      description: "TrialNode is one of the two nodes of a trial, with what its host can do."
      required: [node, colod, qemu, linux, cpu, cpus, mem_free, bridge, address, record_ms, paths, pair]
      properties:
        node: {type: string}
        colod: {type: string}
        qemu: {type: string}
        linux: {type: string}
        cpu: {type: string}
        cpus: {type: integer}
        mem_free: {type: integer, minimum: 0, description: "bytes"}
        bridge: {type: string}
        address: {type: string, description: "link-local one of the bridge"}
        kvm: {type: boolean, description: "the guest's VM there uses it; absent: no VM there"}
        record_ms: {type: number, description: "RecordMS is how long the arbiter takes to write; RecordProblem says why it would not, and RecordCure what helps."}
        record_problem: {type: string}
        record_cure: {type: string}
        paths: {type: [array, "null"], items: {$ref: "#/components/schemas/PeerPath"}, description: "to the other node"}
        faults: {type: array, items: {$ref: "#/components/schemas/SupervisedPart"}}
        sight: {$ref: "#/components/schemas/TrialSight"}
        pair: {$ref: "#/components/schemas/PairStatus"}
        mtu: {type: integer, description: "of the bridge"}
        bond: {type: string, description: "that carries its first path"}
        timeout_ms: {type: integer, description: "heartbeat.timeout"}
        firewall: {type: string, description: "Firewall is the worst that its firewall may do to the guest's packets, and FirewallCure what helps."}
        firewall_cure: {type: string}
        firewall_drops: {type: boolean, description: "it is certain"}
        echoes: {type: integer, description: "Echoes counts the answers to its own client, and ClientProblem says why that has ended."}
        client_problem: {type: string}
    TrialRequest:
      type: object
      description: "TrialRequest begins a trial: a guest that belongs to no configuration runs on this node and another one for as long as somebody asks for it. The request is one line; the guest's kernel and its initial file system follow it in the body."
      properties:
        with: {type: string, description: "the other node; default: the only one that is connected"}
        bridge: {type: string, description: "that the guest is on, on both nodes; default: that of the node's own guests"}
        address: {type: string, description: "free IPv4 address with prefix length for the guest; default: link-local ones"}
        full: {type: boolean, description: "the guest has several processors and a disk, and is protected only by a step"}
        kernel: {type: integer, description: "bytes"}
        initrd: {type: integer, description: "bytes"}
    TrialSight:
      type: object
      description: "TrialSight is what of the guest can be seen from a host. Times below 0 mean that no answer came."
      required: [tcp_ms, arp_ms, direct_ms, host]
      properties:
        tcp_ms: {type: number}
        arp_ms: {type: number}
        direct_ms: {type: number, description: "DirectMS is for ARP that is sent to the guest's MAC address alone. A switch may deliver broadcasts, but not this."}
        host: {type: boolean, description: "the other host itself answers on the network of the bridge"}
        error: {type: string}
    VMIdentity:
      type: object
      description: "VMIdentity tells a VM from all others, also from those with its name."
      required: [id, marks]
      properties:
        id: {type: string, description: "ID is random. It is the same on all hosts, and a VM that is restored under its name keeps it."}
        marks: {type: [array, "null"], items: {type: string}, description: "Marks are the random names that this site has given the VM. Usually ID is the only one. Hosts that have not met yet each make one, and a restored VM has none of the site that it came from."}
        since: {type: string, format: date-time, description: "Since is when the VM replaced a deleted one with its name. What is older is not this VM's."}
        restored: {type: string, format: date-time, description: "Restored is when this site got the VM from a backup."}
    VMStatus:
      type: object
      description: "VMStatus is the VM that runs here."
      required: [pid, qemu]
      properties:
        pid: {type: integer}
        qemu: {type: string}
        accel: {type: string, description: "Accel is kvm, or tcg for an emulated guest, which is slow; empty for a VM that colod did not start."}
        memory: {type: integer, minimum: 0, description: "of the guest, bytes"}
        smp: {type: integer, description: "processors of the guest"}
        late_timers: {type: boolean, description: "LateTimers says that timers of the guest may be late after a takeover, see [LateTimers]."}
        confined: {type: string, description: "Confined says whether QEMU reaches only what the guest needs: yes, partly or no."}
        confined_why: {type: string, description: "why not wholly"}
    Verdict:
      type: object
      description: "Verdict says how a VM, a host or the witness is, why, and what to do. Programs decide by code and level. The texts are for people, and may change."
      required: [code, level, word, why]
      properties:
        code: {type: string, description: "stable; see docs/reference/verdicts.md"}
        level: {type: string, description: "ok, off, notice, warning or critical"}
        word: {type: string, description: "Word is a short label, such as \"protected\" or \"unprotected, maintenance\"."}
        why: {type: string, description: "whole sentences"}
        advice: {type: string, description: "whole sentences; absent if the code needs no action"}
        since: {type: string, format: date-time, description: "when the state began, if that is known"}
        issues: {type: array, items: {$ref: "#/components/schemas/Issue"}, description: "Issues are the other things that need attention, the worst first."}
    VerifyAnswer:
      type: object
      description: "VerifyAnswer is one line of the answer to a VerifyRequest: how far it is, and at the end the result or why there is none."
      properties:
        progress: {$ref: "#/components/schemas/DiskCopy"}
        result: {$ref: "#/components/schemas/DisksVerified"}
        error: {type: string}
    VerifyRequest:
      type: object
      description: "VerifyRequest asks for a comparison of both nodes' disks."
      properties:
        rate: {type: integer, description: "bytes per second that each node reads; 0: as configured"}
    View:
      type: object
      description: "View is what one node sees of one pair."
      required: [pair, node, state, role, generation, protected, since, updated]
      properties:
        pair: {type: string}
        node: {type: string}
        state: {type: string}
        role: {type: string}
        generation: {type: integer, minimum: 0, description: "of the record that the node knows"}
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
        identity: {type: string, description: "of the etcd that the nodes use now"}
        moved: {type: [array, "null"], items: {type: string}, description: "nodes that used another one before"}
        pairs: {type: [array, "null"], items: {type: string}, description: "those of which it has an ownership record"}
        missing: {type: [array, "null"], items: {type: string}, description: "nodes that could not be asked"}
    WitnessRequest:
      type: object
      description: "WitnessRequest asks that all nodes use the etcd which answers at their endpoints now."
      properties:
        force: {type: boolean, description: "Force continues without nodes that do not answer, and against records that contradict."}
        endpoint: {type: string, description: "Endpoint is the witness's new address, if it has one."}
