openapi: 3.1.0
info:
  title: tocsin API
  version: 0.1.0
  description: >-
    The endpoints that tocsin adds to Alertmanager's API v2.
    A GET response that has an ETag can be revalidated with If-None-Match, which results in status 304.
servers:
- url: /api/v2/tocsin

paths:
  /incident:
    get:
      summary: Report what became of the alerts of a notification.
      description: >-
        The members are the current and past alerts that pass all parameters. The parameters receiver and group also match
        escalation steps and fallbacks. With both alerts and group, the members are the listed alerts and the group's firing alerts.
      parameters:
      - {name: alerts, in: query, description: Comma-separated fingerprints., schema: {type: string}}
      - {name: group, in: query, description: A group ID., schema: {$ref: "#/components/schemas/ID"}}
      - $ref: "#/components/parameters/filter"
      - $ref: "#/components/parameters/receiver"
      - $ref: "#/components/parameters/limit"
      - $ref: "#/components/parameters/silence"
      - $ref: "#/components/parameters/fingerprints"
      - $ref: "#/components/parameters/matcher"
      - $ref: "#/components/parameters/size"
      responses:
        "200":
          description: The state, the deliveries and the next escalation step of the members.
          content:
            application/json:
              schema:
                type: object
                required: [members, counts, unacknowledged, common, acks, deliveries, escalation, pages, truncated]
                properties:
                  members:
                    type: array
                    description: The first members by state and then by severity, 50 by default.
                    items:
                      type: object
                      required: [fingerprint, state, labels]
                      properties:
                        fingerprint: {$ref: "#/components/schemas/ID"}
                        state: {type: string, enum: [active, acknowledged, silenced, inhibited, muted, resolved]}
                        labels: {$ref: "#/components/schemas/Labels"}
                        resolvedAt: {$ref: "#/components/schemas/Time"}
                        staleUntil: {$ref: "#/components/schemas/Time", description: Present while notifications leave the alert out because it is stale. Without a new report it ends at this time.}
                        ackId: {type: string, description: The acknowledgement that expires last.}
                        ackIds: {$ref: "#/components/schemas/Strings", description: All acknowledgements of the alert.}
                        beganAt: {$ref: "#/components/schemas/Time", description: For a resolved member.}
                        annotations: {$ref: "#/components/schemas/Labels", description: "For a resolved member, as in the response of /why."}
                        annotationsOmitted: {type: integer}
                        generatorURL: {type: string}
                        capturedAt: {$ref: "#/components/schemas/Time"}
                        alert: {$ref: "#/components/schemas/Alert", description: Absent if only the history has the alert.}
                  counts: {$ref: "#/components/schemas/Counts", description: Members by state. Fingerprints that were not found count as unknown.}
                  ackedCount: {type: integer, description: "The members with an acknowledgement, including silenced ones."}
                  unacknowledged: {$ref: "#/components/schemas/Strings", description: Up to 5000 fingerprints in the client's scope for POST /acks. The order is that of members.}
                  silence: {$ref: "#/components/schemas/SilenceProposal"}
                  common: {$ref: "#/components/schemas/Labels", description: The labels that all firing members share.}
                  pages:
                    type: array
                    description: The latest 50 pages about a member that are open, or were sent after it began.
                    items:
                      type: object
                      required: [id, fingerprint, labels, createdBy, createdAt, comment, receiver, open]
                      properties:
                        id: {type: string}
                        fingerprint: {$ref: "#/components/schemas/ID", description: That of the page's own alert.}
                        labels: {$ref: "#/components/schemas/Labels"}
                        createdBy: {type: string}
                        createdAt: {$ref: "#/components/schemas/Time"}
                        comment: {type: string}
                        receiver: {type: string}
                        member: {type: string, description: Who was on duty in the receiver's rotation.}
                        open: {type: boolean}
                        answeredBy: {type: string}
                        answeredAt: {$ref: "#/components/schemas/Time"}
                  acks:
                    type: object
                    additionalProperties:
                      type: object
                      properties:
                        createdBy: {type: string}
                        comment: {type: string}
                        createdAt: {$ref: "#/components/schemas/Time"}
                        expiresAt: {$ref: "#/components/schemas/Time"}
                        alerts: {type: integer, description: All alerts that it covers.}
                        members: {type: integer, description: The members that it covers.}
                        outsideScope: {type: boolean, description: Present if it covers an alert outside the client's scopes.}
                  deliveries:
                    type: array
                    description: The last success of each integration, and a failure that followed it.
                    items:
                      type: object
                      required: [integration, kind]
                      properties:
                        integration: {type: string}
                        kind: {type: string, enum: [route, escalation, fallback]}
                        sentAt: {$ref: "#/components/schemas/Time"}
                        failedAt: {$ref: "#/components/schemas/Time"}
                        error: {type: string}
                  escalation:
                    type: object
                    required: [state]
                    properties:
                      state: {type: string, enum: [none, waiting, scheduled, postponed, finished, stopped]}
                      receiver: {type: string}
                      member: {type: string, description: The member on duty when a step to a rotation is due.}
                      step: {type: integer}
                      at: {$ref: "#/components/schemas/Time"}
                  nextNotificationAt:
                    $ref: "#/components/schemas/Time"
                    description: An estimate, if the alerts keep firing and nobody acts. Absent if they are inhibited, or if their groups have tens of thousands of alerts.
                  truncated: {type: boolean, description: The selection was too large to examine completely.}
        "400": {$ref: "#/components/responses/Error"}

  /why:
    get:
      summary: Explain whether an alert was notified.
      description: Explains up to three matching alerts, the worst first. If any is firing, the first one is. If none is known, it explains how these labels would be routed. A fingerprint can replace the filter.
      parameters:
      - $ref: "#/components/parameters/requiredFilter"
      - $ref: "#/components/parameters/fingerprint"
      - {name: time, in: query, description: Explain the last incident that had begun by this time., schema: {$ref: "#/components/schemas/Time"}}
      - {name: new, in: query, description: Explain a new alert that has exactly the labels of the filter., schema: {type: boolean, default: false}}
      responses:
        "200":
          description: One explanation for each alert.
          content:
            application/json:
              schema: {type: array, items: {$ref: "#/components/schemas/Explanation"}}
        "400": {$ref: "#/components/responses/Error"}

  /history:
    get:
      summary: List the incidents that were open during a period, latest start first.
      parameters:
      - $ref: "#/components/parameters/filter"
      - $ref: "#/components/parameters/limit"
      - {name: from, in: query, description: The start of the period., schema: {$ref: "#/components/schemas/Time"}}
      - {name: to, in: query, description: The end of the period., schema: {$ref: "#/components/schemas/Time"}}
      - {name: receiver, in: query, description: A receiver name. The outcome is then that at this receiver., schema: {type: string}}
      - {name: outcome, in: query, description: "Outcomes, separated by commas. With notified, a notification must be within the period.", schema: {type: string}}
      - {name: failed, in: query, description: Return only incidents with a failed attempt., schema: {type: boolean, default: false}}
      - {name: search, in: query, description: Words that must each occur in a label or a retained annotation., schema: {type: string}}
      - {name: cursor, in: query, description: The value of next from the previous page., schema: {type: string}}
      responses:
        "200":
          description: One page of incidents.
          content:
            application/json:
              schema:
                type: object
                required: [incidents, total]
                properties:
                  incidents: {type: array, items: {$ref: "#/components/schemas/IncidentRecord"}}
                  total: {type: integer, description: The incidents on all pages.}
                  next: {type: string, description: The cursor of the next page. Absent on the last one.}
                  warnings: {$ref: "#/components/schemas/HistoryWarnings"}
        "400": {$ref: "#/components/responses/Error"}

  /events:
    get:
      summary: Search the alert history, newest event first.
      description: >-
        A filter matches an alert's events and the notifications that included the alert. If a notification's
        alerts are not all known, its group labels are used. A filter never matches a silence.
      parameters:
      - $ref: "#/components/parameters/filter"
      - $ref: "#/components/parameters/fingerprint"
      - $ref: "#/components/parameters/limit"
      - {name: group, in: query, description: A group ID., schema: {$ref: "#/components/schemas/ID"}}
      - {name: receiver, in: query, description: A receiver name., schema: {type: string}}
      - {name: kind, in: query, schema: {$ref: "#/components/schemas/EventKind"}}
      - {name: from, in: query, description: The earliest time., schema: {$ref: "#/components/schemas/Time"}}
      - {name: to, in: query, description: The latest time., schema: {$ref: "#/components/schemas/Time"}}
      - {name: latest, in: query, description: Return only the last event of each group and integration., schema: {type: boolean, default: false}}
      - {name: failed, in: query, description: Return only failed notifications., schema: {type: boolean, default: false}}
      - {name: cursor, in: query, description: The value of next from the previous page., schema: {type: string}}
      responses:
        "200":
          description: The matching events of all replicas.
          content:
            application/json:
              schema:
                type: object
                required: [events]
                properties:
                  events: {type: array, items: {$ref: "#/components/schemas/Event"}}
                  next: {type: string, description: The cursor of the next page. Absent if no older event matches.}
        "400": {$ref: "#/components/responses/Error"}

  /noise:
    get:
      summary: Aggregate the alert history by alert name and by receiver.
      parameters:
      - $ref: "#/components/parameters/filter"
      - {name: receiver, in: query, description: Count only what was sent to this receiver., schema: {type: string}}
      - {name: from, in: query, description: The start of the period., schema: {$ref: "#/components/schemas/Time"}}
      - {name: to, in: query, description: The end of the period. The default is now., schema: {$ref: "#/components/schemas/Time"}}
      - {name: since, in: query, description: The length of the period if from is absent., schema: {type: string, default: 7d}}
      - {name: sort, in: query, schema: {type: string, default: notifications, enum: [notifications, failures, firings, flaps, firing-time, acks, ack-time]}}
      - {name: limit, in: query, description: The most rows of each ranking., schema: {type: integer, default: 20, minimum: 1, maximum: 5000}}
      - {name: buckets, in: query, description: Add series of at most this many values. Its product with limit must not exceed 100000., schema: {type: integer, minimum: 2, maximum: 500}}
      responses:
        "200":
          description: The report for all replicas.
          content:
            application/json:
              schema:
                type: object
                required: [coverage, partlyAttributed, total, alerts, receivers]
                properties:
                  coverage:
                    type: object
                    description: The period that the figures cover.
                    properties:
                      from: {$ref: "#/components/schemas/Time"}
                      to: {$ref: "#/components/schemas/Time"}
                      shortened: {type: boolean, description: The history begins after the requested start.}
                      full: {type: boolean, description: The size limit has dropped older events.}
                      catchingUp: {type: boolean, description: The replica is fetching missed events from its peers.}
                      damaged: {type: boolean, description: Present if a damaged file may have had events of the period.}
                      bytes: {type: integer, description: The size of the whole history.}
                      maxBytes: {type: integer, description: Its effective size limit.}
                  seriesStart: {$ref: "#/components/schemas/Time"}
                  stepMs: {type: integer, description: The length of a bucket.}
                  partlyAttributed: {type: integer, description: The number of notifications that a row may lack because some of their alerts are unknown.}
                  medianDelayMs: {type: integer, description: From the first report of an incident to its first notification.}
                  longestDelayMs: {type: integer}
                  total: {$ref: "#/components/schemas/NoiseRow"}
                  alerts: {$ref: "#/components/schemas/NoiseRanking"}
                  receivers: {$ref: "#/components/schemas/NoiseRanking"}
        "400": {$ref: "#/components/responses/Error"}

  /heartbeats:
    get:
      summary: List the configured heartbeats and their state.
      responses:
        "200":
          description: The heartbeats, in the order of the configuration.
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [name, state, timeoutSeconds]
                  properties:
                    name: {type: string}
                    state: {type: string, enum: [waiting, ok, missed]}
                    timeoutSeconds: {type: integer}
                    lastReceivedAt: {$ref: "#/components/schemas/Time"}
                    dueAt: {$ref: "#/components/schemas/Time"}
  /heartbeats/{name}:
    get:
      summary: Ping a heartbeat, for clients that cannot send POST.
      parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
      responses:
        "200": {description: The ping is recorded.}
        "404": {$ref: "#/components/responses/Error"}
    head:
      summary: Ping a heartbeat, for clients that only send HEAD.
      parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
      responses:
        "200": {description: The ping is recorded.}
        "404": {description: No heartbeat has this name.}
    post:
      summary: Ping a heartbeat.
      description: A JSON body whose status is "resolved" is accepted but does not count.
      parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
      responses:
        "200": {description: The ping is recorded.}
        "404": {$ref: "#/components/responses/Error"}
  /acks:
    post:
      summary: Acknowledge firing alerts, or change the end of an acknowledgement.
      description: Give either fingerprints or id. Fingerprints that are not firing are ignored. DELETE /api/v2/silence/{id} removes the acknowledgement.
      parameters:
      - {name: requestId, in: query, description: A random text. Requests with the same one and the same fingerprints create one acknowledgement., schema: {type: string}}
      - $ref: "#/components/parameters/ifUpdatedAt"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                fingerprints: {type: array, minItems: 1, maxItems: 5000, items: {$ref: "#/components/schemas/ID"}}
                id: {type: string, description: The acknowledgement that gets a new end and author. It keeps its ID.}
                duration: {type: string, description: "Counts from now, such as 4h. --alerts.ack-max-age is its limit and its default."}
                createdBy: {type: string, description: Required unless an authenticating proxy names the user.}
                comment: {type: string, description: Without it the alerts keep up to 1000 characters of their comments. An empty one removes it.}
      responses:
        "200":
          description: The acknowledgement is in effect. It is also on disk, unless the response has a warning.
          headers:
            Warning:
              description: Present while the disk is unusable, in the form 299 tocsin "text".
              schema: {type: string}
          content:
            application/json:
              schema:
                type: object
                required: [id, alerts, expiresAt]
                properties:
                  id: {type: string}
                  alerts: {type: integer, description: The number of alerts covered.}
                  expiresAt: {$ref: "#/components/schemas/Time"}
                  limited: {type: boolean, description: Present if the duration was reduced to the limit.}
        "400": {$ref: "#/components/responses/Error"}
        "404": {$ref: "#/components/responses/Error"}
        "409":
          description: None of the alerts is firing, or the acknowledgement has ended or changed.
          content:
            application/json:
              schema: {type: string}

  /oncall:
    get:
      summary: Show who is on duty in each rotation.
      parameters:
      - {name: time, in: query, description: A time as for an override. The default is now., schema: {type: string}}
      - {name: receiver, in: query, description: Selects one rotation., schema: {type: string}}
      - {name: member, in: query, description: "Selects the rotations of a member, and in iCalendar its shifts.", schema: {type: string}}
      - {name: format, in: query, schema: {type: string, enum: [json, ics], default: json}}
      responses:
        "200":
          description: The rotations. Times have the offset of their location.
          content:
            text/calendar:
              schema: {type: string, description: "The shifts of one year, and at most 1,000 of each rotation."}
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [receiver, location, members, inScope, onDuty, shifts, overrides]
                  properties:
                    receiver: {type: string}
                    location: {type: string}
                    members: {type: array, items: {type: string}}
                    inScope: {type: boolean, description: The client's scopes include the rotation.}
                    onDuty: {type: string}
                    next: {type: string, description: The first other member in shifts.}
                    handOverAt: {$ref: "#/components/schemas/Time"}
                    shifts:
                      type: array
                      description: The current shift and the following ones.
                      items: {$ref: "#/components/schemas/Shift"}
                    overrides:
                      type: array
                      description: The first 200 that have not ended.
                      items: {$ref: "#/components/schemas/Override"}
        "400": {$ref: "#/components/responses/Error"}
        "404": {$ref: "#/components/responses/Error"}
  /oncall/preview:
    get:
      summary: Show what a POST to /oncall/overrides with these fields would change.
      parameters:
      - {name: receiver, in: query, required: true, schema: {type: string}}
      - {name: member, in: query, required: true, schema: {type: string}}
      - {name: startsAt, in: query, schema: {type: string}}
      - {name: endsAt, in: query, schema: {type: string}}
      - {name: id, in: query, schema: {type: string}}
      - {name: requestId, in: query, schema: {type: string}}
      responses:
        "200":
          description: The result, in which the override has the ID `preview`.
          content:
            application/json:
              schema:
                type: object
                required: [shifts, truncated, replaces, alreadyOnDuty]
                properties:
                  shifts: {type: array, items: {$ref: "#/components/schemas/Shift"}, description: Those in and beside the new and the old period.}
                  truncated: {type: boolean, description: A period has more than 10 shifts.}
                  replaces: {type: array, items: {$ref: "#/components/schemas/Override"}, description: The first 50 that would lose time.}
                  alreadyOnDuty: {type: boolean, description: The member has the whole period anyway.}
                  replaced: {type: string, enum: [partly, fully]}
                  replacedBy: {type: array, items: {type: string}}
                  alsoOnDutyFor: {type: string}
        "400": {$ref: "#/components/responses/Error"}
        "404": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /oncall/overrides:
    post:
      summary: Give a period of a rotation to one of its members, or edit an override.
      description: A time is in RFC 3339 or Unix seconds, or has the form 2030-01-31 18:00 and is in the rotation's location.
      parameters:
      - {name: requestId, in: query, description: A random text. Requests with the same one and the same rotation leave one override., schema: {type: string}}
      - $ref: "#/components/parameters/ifUpdatedAt"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [receiver, member]
              properties:
                id: {type: string, description: "The override to edit. It keeps an omitted time or comment, and may get a new ID."}
                receiver: {type: string, description: The receiver that has the rotation.}
                member: {type: string}
                startsAt: {type: string, description: "The default is now. An earlier time, up to three weeks before the current shift, means now."}
                endsAt: {type: string, description: The default is the next scheduled hand-over after the start.}
                createdBy: {type: string, description: Required unless the client is authenticated.}
                comment: {type: string}
      responses:
        "200":
          description: The override is stored, like a silence.
          content:
            application/json:
              schema:
                type: object
                required: [id, startsAt, endsAt]
                properties:
                  id: {type: string}
                  startsAt: {$ref: "#/components/schemas/Time"}
                  endsAt: {$ref: "#/components/schemas/Time"}
        "400": {$ref: "#/components/responses/Error"}
        "404": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /oncall/overrides/{id}:
    delete:
      summary: Take an override back.
      parameters:
      - {name: id, in: path, required: true, schema: {type: string}}
      responses:
        "200": {description: The override has ended.}
        "404": {$ref: "#/components/responses/Error"}
  /oncall/receivers:
    get:
      summary: List the receivers that the client can page.
      description: It omits the steps of members, unless a route names them.
      responses:
        "200":
          description: The receivers in the client's scopes that have an integration or a rotation.
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [name, isRotation, isMember]
                  properties:
                    name: {type: string}
                    isRotation: {type: boolean}
                    isMember: {type: boolean}
  /oncall/pages:
    post:
      summary: Page a receiver.
      parameters:
      - {name: requestId, in: query, description: A random text. Requests with the same one and the same body leave one page., schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [receiver, comment]
              properties:
                receiver: {type: string}
                comment: {type: string, description: A note of up to 1000 characters.}
                link: {type: string, description: "A place in the web UI, such as #/alerts."}
                fingerprints: {$ref: "#/components/schemas/Strings", description: Up to 50 alerts that the page is about. Its summary names the first.}
                createdBy: {type: string, description: Required unless the client is authenticated.}
      responses:
        "200":
          description: The page is stored, like a silence.
          content:
            application/json:
              schema:
                type: object
                required: [id, fingerprint]
                properties:
                  id: {type: string, description: Expiring the silence with this ID withdraws the page.}
                  fingerprint: {$ref: "#/components/schemas/ID", description: Acknowledging this alert answers the page.}
        "400": {$ref: "#/components/responses/Error"}
        "404": {$ref: "#/components/responses/Error"}
        "429": {$ref: "#/components/responses/Error"}

  /backup:
    post:
      summary: Download a backup of the silences, the notification log and the alert history.
      responses:
        "200":
          description: A tar file with a manifest and checksums.
          content:
            application/x-tar:
              schema: {type: string}
        "503":
          description: Two backups are already in progress, or the server is shutting down.
          content:
            text/plain:
              schema: {type: string}

  /cluster:
    get:
      summary: Compare the replicas.
      responses:
        "200":
          description: The cluster as this replica sees it.
          content:
            application/json:
              schema:
                type: object
                required: [status, replicas, consistent]
                properties:
                  status: {type: string, enum: [ready, settling, disabled]}
                  replicas: {type: array, items: {$ref: "#/components/schemas/Replica"}}
                  consistent: {type: boolean, description: True if no replica has a problem.}
                  checkingSecrets: {type: boolean, description: True until the built-in alerts cover the receivers' secret files after a load. Otherwise absent.}
                  uncompared:
                    type: object
                    description: The running members that send no status, and so may differ unnoticed. Absent if there is none.
                    required: [count, reason]
                    properties:
                      count: {type: integer}
                      reason: {type: string}
                  v1Clients:
                    type: array
                    description: The last eight clients that posted to API v1 of this replica. Absent if there is none.
                    items:
                      type: object
                      required: [client, at]
                      properties:
                        client: {type: string}
                        at: {type: string, format: date-time}
                  components:
                    type: array
                    description: The last attempt of each component of this replica to load its configuration.
                    items:
                      type: object
                      required: [name, ok, at]
                      properties:
                        name: {type: string, enum: [Alertmanager, Prometheus, Extensions, Access]}
                        ok: {type: boolean}
                        error: {type: string}
                        at: {type: string, format: date-time}

  /groups:
    get:
      summary: Summarize one page of alert groups.
      description: >-
        A page has 50 groups unless `limit` is given, and ends early when it reaches 128 KiB. To get the next one, add the number
        of returned groups to `offset`. `receiver` also selects the groups that escalated or fell back to a receiver.
        Groups of several routes that have the same alerts are returned as one, with the deliveries of all.
      parameters:
      - $ref: "#/components/parameters/filter"
      - $ref: "#/components/parameters/fingerprint"
      - $ref: "#/components/parameters/search"
      - $ref: "#/components/parameters/receiver"
      - $ref: "#/components/parameters/route"
      - $ref: "#/components/parameters/inhibitedBy"
      - $ref: "#/components/parameters/active"
      - $ref: "#/components/parameters/acknowledged"
      - $ref: "#/components/parameters/silenced"
      - $ref: "#/components/parameters/inhibited"
      - $ref: "#/components/parameters/muted"
      - $ref: "#/components/parameters/undelivered"
      - $ref: "#/components/parameters/escalated"
      - $ref: "#/components/parameters/fallback"
      - $ref: "#/components/parameters/by"
      - $ref: "#/components/parameters/limit"
      - {name: offset, in: query, description: The number of groups to skip., schema: {type: integer, default: 0}}
      - {name: sort, in: query, description: The order of the groups., schema: {type: string, enum: [severity, newest, oldest, count, name, notified], default: severity}}
      - {name: group, in: query, description: Select one group., schema: {$ref: "#/components/schemas/ID"}}
      - {name: brief, in: query, description: "Omit annotations, alertNames, ackCounts, ackedCount and examples.", schema: {type: boolean, default: false}}
      responses:
        "200":
          description: The groups of the page, and the totals of all pages.
          content:
            application/json:
              schema:
                type: object
                required: [groups, groupsTotal, totals]
                properties:
                  groups: {type: array, items: {$ref: "#/components/schemas/Group"}}
                  groupsTotal: {type: integer}
                  acks: {$ref: "#/components/schemas/Acks"}
                  totals: {$ref: "#/components/schemas/States"}
                  deliveryTotals: {$ref: "#/components/schemas/DeliveryTotals"}
                  receivers: {$ref: "#/components/schemas/Strings"}
                  lastReportAt: {$ref: "#/components/schemas/Time", description: When a stored alert was last reported. Present only if no alert is selected.}
                  expiring: {$ref: "#/components/schemas/ExpiringSilences"}
                  expiringTotal: {type: integer}
        "400": {$ref: "#/components/responses/Error"}

  /labels:
    get:
      summary: Count the selected alerts by label.
      parameters:
      - $ref: "#/components/parameters/filter"
      - $ref: "#/components/parameters/fingerprint"
      - $ref: "#/components/parameters/search"
      - $ref: "#/components/parameters/receiver"
      - $ref: "#/components/parameters/route"
      - $ref: "#/components/parameters/inhibitedBy"
      - $ref: "#/components/parameters/active"
      - $ref: "#/components/parameters/acknowledged"
      - $ref: "#/components/parameters/silenced"
      - $ref: "#/components/parameters/inhibited"
      - $ref: "#/components/parameters/muted"
      - $ref: "#/components/parameters/undelivered"
      - $ref: "#/components/parameters/escalated"
      - $ref: "#/components/parameters/fallback"
      responses:
        "200":
          description: The 48 most frequent names with their 8 most frequent values, except for those above 256 bytes.
          content:
            application/json:
              schema:
                type: object
                required: [count, labels, labelsTotal]
                properties:
                  count: {type: integer, description: The number of selected alerts.}
                  labelsTotal: {type: integer}
                  labels:
                    type: array
                    items:
                      type: object
                      properties:
                        name: {type: string}
                        count: {type: integer}
                        valuesTotal: {type: integer}
                        values:
                          type: array
                          items:
                            type: object
                            properties: {value: {type: string}, count: {type: integer}, critical: {type: integer}, warning: {type: integer}}
                  totals: {$ref: "#/components/schemas/States"}
                  deliveryTotals: {$ref: "#/components/schemas/DeliveryTotals"}
                  receivers: {$ref: "#/components/schemas/Strings"}
                  lastReportAt: {$ref: "#/components/schemas/Time", description: When a stored alert was last reported. Present only if no alert is selected.}
                  expiring: {$ref: "#/components/schemas/ExpiringSilences"}
                  expiringTotal: {type: integer}
        "400": {$ref: "#/components/responses/Error"}

  /integrations:
    get:
      summary: Show the last notification attempt of each integration, on any replica.
      responses:
        "200":
          description: The integrations with a known attempt, in no particular order. One whose settings have changed since its failure is omitted, unless it has failing groups.
          content:
            application/json:
              schema:
                type: object
                required: [integrations]
                properties:
                  integrations:
                    type: array
                    items:
                      type: object
                      properties:
                        name: {type: string}
                        at: {$ref: "#/components/schemas/Time"}
                        ok: {type: boolean}
                        error: {type: string}
                        test: {type: boolean, description: Present and true if the attempt was a successful test.}
                        warning: {type: string, description: The latest fault of a notification that was delivered within a day.}
                        warningAt: {$ref: "#/components/schemas/Time"}
                        failingGroups: {type: integer, description: The firing groups whose last attempt failed.}
        "400": {$ref: "#/components/responses/Error"}

  /silences:
    get:
      summary: Search and count the silences, without acknowledgements.
      parameters:
      - $ref: "#/components/parameters/filter"
      - $ref: "#/components/parameters/limit"
      - {name: state, in: query, description: The state to list., schema: {type: string, enum: [active, pending, expired], default: active}}
      - {name: search, in: query, description: "Text in the creator, comment or matchers.", schema: {type: string}}
      - {name: author, in: query, description: The exact creator., schema: {type: string}}
      responses:
        "200":
          description: The first 100 silences unless `limit` is given, in the format and order of /api/v2/silences.
          content:
            application/json:
              schema:
                type: object
                required: [silences, total, counts, totals]
                properties:
                  silences: {type: array, items: {type: object, additionalProperties: true}}
                  total: {type: integer, description: The number of silences before the limit is applied.}
                  counts: {$ref: "#/components/schemas/Counts", description: The silences that match `filter` by state.}
                  totals: {$ref: "#/components/schemas/Counts", description: Those that also match `search` and `author`.}
        "400": {$ref: "#/components/responses/Error"}

  /alerts:
    get:
      summary: List the alerts of one group.
      description: Pass the same selection parameters as to /groups.
      parameters:
      - {name: group, in: query, required: true, description: A group ID from /groups., schema: {$ref: "#/components/schemas/ID"}}
      - $ref: "#/components/parameters/limit"
      - $ref: "#/components/parameters/filter"
      - $ref: "#/components/parameters/fingerprint"
      - $ref: "#/components/parameters/search"
      - $ref: "#/components/parameters/by"
      - $ref: "#/components/parameters/receiver"
      - $ref: "#/components/parameters/route"
      - $ref: "#/components/parameters/inhibitedBy"
      - $ref: "#/components/parameters/active"
      - $ref: "#/components/parameters/acknowledged"
      - $ref: "#/components/parameters/silenced"
      - $ref: "#/components/parameters/inhibited"
      - $ref: "#/components/parameters/muted"
      - $ref: "#/components/parameters/silence"
      - $ref: "#/components/parameters/fingerprints"
      - $ref: "#/components/parameters/matcher"
      - $ref: "#/components/parameters/size"
      responses:
        "200":
          description: The group's alerts.
          content:
            application/json:
              schema:
                type: object
                required: [alerts, total]
                properties:
                  alerts: {type: array, items: {$ref: "#/components/schemas/Alert"}}
                  total: {type: integer, description: The number of alerts before the limit is applied.}
                  silence: {$ref: "#/components/schemas/SilenceProposal"}
                  acknowledgedBy: {type: object, description: The ID of the acknowledgement that expires last for each fingerprint., additionalProperties: {type: string}}
                  ackIds: {type: object, description: All acknowledgement IDs by fingerprint., additionalProperties: {$ref: "#/components/schemas/Strings"}}
                  acks: {$ref: "#/components/schemas/Acks"}
        "400": {$ref: "#/components/responses/Error"}

  /match:
    get:
      summary: Count the alerts that a silence with these matchers would mute.
      parameters:
      - $ref: "#/components/parameters/requiredFilter"
      - {name: replaces, in: query, description: The ID of a silence that is being edited. It is treated as expired., schema: {type: string}}
      - {name: silenced, in: query, description: Include the alerts that are already silenced in `groups`., schema: {type: boolean, default: true}}
      responses:
        "200":
          description: The counts.
          content:
            application/json:
              schema:
                type: object
                required: [count, states, alreadySilenced, groups]
                properties:
                  count: {type: integer, description: The matching alerts that are not silenced yet.}
                  alreadySilenced: {type: integer}
                  states: {$ref: "#/components/schemas/States"}
                  groups:
                    type: array
                    description: The matching alerts by name.
                    items: {type: object, properties: {name: {type: string}, count: {type: integer}}}
        "400": {$ref: "#/components/responses/Error"}

  /receivers/test:
    post:
      summary: Preview or send a test notification.
      description: >-
        A rotation includes its member on duty. Without the admin role, the receiver must be a member, the alert must be the default,
        and `fields` and `requests` are empty. Without roles, sending requires `--web.enable-admin-api`. The body may have up to 64 KiB.
        Secrets in the response are redacted.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [receiver]
              properties:
                receiver: {type: string}
                labels: {type: object, additionalProperties: {type: string}, description: The alertname defaults to TestNotification.}
                annotations: {type: object, additionalProperties: {type: string}}
                resolved: {type: boolean, default: false}
                send: {type: boolean, default: false}
      responses:
        "200":
          description: The report of each integration, whether it succeeded or failed.
          content:
            application/json:
              schema:
                type: object
                required: [integrations]
                properties:
                  onDuty: {type: string}
                  integrations:
                    type: array
                    items:
                      type: object
                      required: [name, sendResolved, result, fields, requests]
                      properties:
                        name: {type: string}
                        member: {type: string, description: Present if the integration is that of the member on duty.}
                        sendResolved: {type: boolean}
                        result: {type: string, enum: [rendered, sent, failed], description: A template error or a substitute is a failure.}
                        error: {type: string}
                        templateError: {type: string}
                        substitute: {type: boolean, description: The fields and the last request are those of a substitute.}
                        fields: {type: object, additionalProperties: {type: string}, description: The rendered template fields.}
                        requests:
                          type: array
                          items:
                            type: object
                            required: [method, url, body]
                            properties:
                              method: {type: string}
                              url: {type: string}
                              body: {type: string}
                              status: {type: integer}
                              response: {type: string}
        "400": {$ref: "#/components/responses/Error"}
        "404":
          description: The receiver is not defined, or no route uses it.
          content:
            application/json:
              schema: {type: string}
        "429":
          description: Four tests are already running.
          content:
            application/json:
              schema: {type: string}

  /routes:
    get:
      summary: List the routing tree in preorder, and test labels against it.
      description: The filter gives the labels of one alert, each once and with the operator `=`.
      parameters:
      - $ref: "#/components/parameters/filter"
      responses:
        "200":
          description: The routes.
          content:
            application/json:
              schema:
                type: object
                required: [routes]
                properties:
                  routes: {type: array, items: {$ref: "#/components/schemas/Route"}}
        "400": {$ref: "#/components/responses/Error"}

  /mutes:
    get:
      summary: Count the alerts that each silence mutes and each alert inhibits.
      parameters:
      - {name: causes, in: query, description: Comma-separated silence IDs and fingerprints. The default is all., schema: {type: string}}
      responses:
        "200":
          description: Counts by silence ID or by the fingerprint of the inhibiting alert.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Counts"}

  /activity:
    get:
      summary: Count the alerts that fired in each of the last 24 hours.
      parameters:
      - {name: ids, in: query, description: Up to 250 comma-separated group IDs or fingerprints., schema: {type: string}}
      responses:
        "200":
          description: For each ID, 24 counts with the oldest first.
          content:
            application/json:
              schema: {type: object, additionalProperties: {type: array, items: {type: integer}}}
        "400": {$ref: "#/components/responses/Error"}

  /shadow:
    get:
      summary: Compare the notifications of a shadow with those of production.
      parameters:
      - name: since
        in: query
        description: An RFC 3339 time or Unix seconds, rounded down to the minute.
        schema: {type: string}
      responses:
        "200":
          description: The report.
          content:
            application/json:
              schema:
                type: object
                required: [result, headline, notes, since, pending, receivers, differences, gaps]
                properties:
                  result: {type: string, enum: [match, different, unknown]}
                  headline: {type: string, description: The result as text.}
                  notes: {type: array, items: {type: string}, description: What the result leaves out.}
                  since: {$ref: "#/components/schemas/Time"}
                  lastPollAt: {$ref: "#/components/schemas/Time"}
                  pending: {type: integer, description: Notified incidents that are not counted yet.}
                  receivers:
                    type: array
                    description: Comparable incidents by the side that notified, from the start of the hour of since.
                    items:
                      type: object
                      properties:
                        name: {type: string}
                        both: {type: integer}
                        onlyProduction: {type: integer}
                        onlyShadow: {type: integer}
                  differences:
                    type: array
                    description: The differences by kind.
                    items:
                      type: object
                      properties:
                        kind: {type: string, enum: [error, missing, extra, timers]}
                        title: {type: string}
                        count: {type: integer}
                        causes:
                          description: The latest findings, grouped by their reason.
                          type: array
                          items:
                            type: object
                            properties:
                              reason: {type: string}
                              findings:
                                type: array
                                items:
                                  type: object
                                  properties:
                                    at: {$ref: "#/components/schemas/Time"}
                                    receiver: {type: string}
                                    integration: {type: string}
                                    groupKey: {type: string}
                                    alert: {type: string, description: "The labels of the alert as matchers, or empty if the shadow did not have it."}
                  gaps:
                    type: array
                    description: The periods that were not observed.
                    items:
                      type: object
                      properties:
                        from: {$ref: "#/components/schemas/Time"}
                        to: {$ref: "#/components/schemas/Time"}
                        reason: {type: string}
        "400": {$ref: "#/components/responses/Error"}
        "404": {$ref: "#/components/responses/Error"}

  /session:
    get:
      summary: Report the running components and the current user.
      responses:
        "200":
          description: The session.
          content:
            application/json:
              schema:
                type: object
                required: [alerts, metrics, version, user, roles]
                properties:
                  alerts: {type: boolean, description: The Alertmanager component runs.}
                  metrics: {type: boolean, description: The Prometheus component runs.}
                  shadow: {type: boolean, description: Present if the server is a shadow.}
                  ackMaxAgeMs: {type: integer, description: The longest duration of an acknowledgement. Present if alerts is true.}
                  version: {type: string}
                  user: {type: [string, "null"]}
                  roles:
                    type: array
                    description: The roles of the client, or all roles if they are not enabled.
                    items: {type: string, enum: [read, send, silence, admin]}
                  scopes:
                    type: array
                    description: Present if the silence role is limited to alerts that have one of these label sets.
                    items: {$ref: "#/components/schemas/Labels"}
                  silenceMaxDurationMs: {type: integer, description: Present if the silence policy limits the duration.}
                  requiredMatchers: {type: array, items: {type: string}, description: Present if the silence policy requires matchers for these labels.}
                  sendsTests: {type: boolean, description: Present if a receiver test may send its notification.}

  /intervals:
    get:
      summary: List the configured time intervals.
      parameters:
      - {name: time, in: query, description: The default is the current time., schema: {type: string, format: date-time}}
      responses:
        "200":
          description: The time intervals.
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [name, active]
                  properties:
                    name: {type: string}
                    active: {type: boolean, description: The interval contains `time`.}
                    until: {type: string, format: date-time, description: When that next changes. Absent if no change was found within a year.}
        "400": {$ref: "#/components/responses/Error"}

  /silences/check:
    post:
      summary: Validate a silence without storing it.
      description: Checks the matchers, the times, the time interval, the silence policy and the client's scope, but not the storage limits.
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, description: A silence as for POST /api/v2/silences., additionalProperties: true}
      responses:
        "200": {description: The silence is valid.}
        "400":
          description: The response is a string if the silence is invalid, and an object if the request body cannot be decoded.
          content:
            application/json:
              schema:
                type: [string, object]
                required: [code, message]
                properties: {code: {type: integer}, message: {type: string}}
        "403": {description: "The silence is outside the client's scope, or the server is a shadow."}
        "422":
          description: A required member is missing, or the list of matchers is empty.
          content:
            application/json:
              schema:
                type: object
                required: [code, message]
                properties: {code: {type: integer}, message: {type: string}}

  /flags:
    get:
      summary: List the flags, with secret values hidden.
      responses:
        "200":
          description: The flags.
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [name, value, default]
                  properties: {name: {type: string}, value: {type: string}, default: {type: string}}

components:
  parameters:
    ifUpdatedAt: {name: ifUpdatedAt, in: query, description: The updatedAt that the client has read. The status is 409 if the record has changed since., schema: {$ref: "#/components/schemas/Time"}}
    silence: {name: silence, in: query, description: Propose silences for the selected alerts that are firing., schema: {type: boolean, default: false}}
    matcher: {name: matcher, in: query, description: The matchers of edited silences to count instead of the proposal., schema: {$ref: "#/components/schemas/Strings"}}
    size: {name: size, in: query, description: The number of matchers that each edited silence takes from that list., schema: {type: array, items: {type: integer}}}
    route: {name: route, in: query, description: Select only the groups of the route with this index in /routes., schema: {type: integer}}
    undelivered: {name: undelivered, in: query, description: Select only the groups whose last attempt failed., schema: {type: boolean, default: false}}
    escalated: {name: escalated, in: query, description: Select only the groups that have escalated., schema: {type: boolean, default: false}}
    fallback: {name: fallback, in: query, description: Select only the groups that have fallen back., schema: {type: boolean, default: false}}
    filter:
      name: filter
      in: query
      description: Matchers such as severity="critical", all of which must match.
      schema: {$ref: "#/components/schemas/Strings"}
    requiredFilter:
      name: filter
      in: query
      required: true
      description: Matchers such as severity="critical", all of which must match.
      schema: {$ref: "#/components/schemas/Strings"}
    fingerprint: {name: fingerprint, in: query, description: Select one alert., schema: {$ref: "#/components/schemas/ID"}}
    inhibitedBy: {name: inhibitedBy, in: query, description: Select the alerts that this alert inhibits., schema: {$ref: "#/components/schemas/ID"}}
    fingerprints: {name: fingerprints, in: query, description: "With `silence`, also list the muted alerts.", schema: {type: boolean, default: false}}
    limit: {name: limit, in: query, description: The maximum number of results., schema: {type: integer, minimum: 1, maximum: 5000}}
    search: {name: search, in: query, description: Words that must occur in labels or annotations., schema: {type: string}}
    by: {name: by, in: query, description: Comma-separated label names that replace the routes' grouping., schema: {type: string}}
    receiver: {name: receiver, in: query, description: A regular expression for the receiver name., schema: {type: string}}
    active: {name: active, in: query, description: Include active alerts., schema: {type: boolean, default: true}}
    acknowledged: {name: acknowledged, in: query, description: Include acknowledged alerts., schema: {type: boolean, default: true}}
    silenced: {name: silenced, in: query, description: Include silenced alerts., schema: {type: boolean, default: true}}
    inhibited: {name: inhibited, in: query, description: Include inhibited alerts., schema: {type: boolean, default: true}}
    muted: {name: muted, in: query, description: Include alerts that a time interval mutes., schema: {type: boolean, default: true}}

  responses:
    Error:
      description: The request is invalid. The message names the parameter or field.
      content:
        application/json:
          schema: {type: string}

  schemas:
    ID: {type: string, pattern: "^[0-9a-f]{16}$"}
    Time: {type: string, format: date-time}
    Strings: {type: array, items: {type: string}}
    SilenceProposal:
      type: object
      description: Present with silence=true. For edited silences, it has only the counts.
      required: [count, alreadySilenced, others, groups]
      properties:
        matchers: {type: array, description: The matchers of each silence as in API v2., items: {type: array, items: {type: object, additionalProperties: true}}}
        unlisted: {$ref: "#/components/schemas/Strings", description: The labels that have too many values to list.}
        count: {type: integer, description: The matching alerts that are not silenced yet.}
        alreadySilenced: {type: integer}
        others: {type: integer, description: The matching alerts that are not selected.}
        selectedAlerts: {$ref: "#/components/schemas/Strings", description: The fingerprints of the muted alerts that are selected.}
        otherAlerts: {$ref: "#/components/schemas/Strings", description: The fingerprints of the other muted alerts.}
        groups: {type: array, description: The count by alert name., items: {type: object, properties: {name: {type: string}, count: {type: integer}}}}
    Labels: {type: object, additionalProperties: {type: string}}
    Counts: {type: object, additionalProperties: {type: integer}}
    EventKind: {type: string, enum: [alert, notification, silence, cluster]}
    HistoryWarnings: {type: array, items: {type: string}, description: Sentences about a period that the history lacks and about dropped alerts.}
    Alert: {type: object, description: An alert as GET /api/v2/alerts returns it., additionalProperties: true}

    States:
      type: object
      description: The number of alerts in each state.
      properties:
        active: {type: integer}
        acknowledged: {type: integer}
        silenced: {type: integer}
        inhibited: {type: integer}
        muted: {type: integer}

    Acks:
      type: object
      description: Acknowledgements by ID.
      additionalProperties:
        type: object
        properties:
          createdBy: {type: string}
          comment: {type: string}
          expiresAt: {$ref: "#/components/schemas/Time"}
          alerts: {type: integer, description: The number of alerts covered.}
          outsideScope: {type: boolean, description: Present if it covers an alert outside the client's scopes.}

    DeliveryTotals:
      type: object
      description: The numbers of aggregation groups that the parameters of these names select.
      properties: {undelivered: {type: integer}, escalated: {type: integer}, fallback: {type: integer}}

    ExpiringSilences:
      type: array
      description: The silences that expire within 15 minutes and mute the most matching alerts.
      maxItems: 3
      items:
        type: object
        properties: {id: {type: string}, createdBy: {type: string}, endsAt: {$ref: "#/components/schemas/Time"}, alerts: {type: integer}}

    Delivery:
      type: object
      description: The last attempt for one integration. With `by`, it is the worst result of the alerts' aggregation groups.
      required: [integration, result]
      properties:
        integration: {type: string}
        result: {type: string, enum: [sent, failed, unknown, earlier, none], description: An unknown message may not have had the alerts. An earlier notification is older than all alerts of the group.}
        partial: {type: boolean, description: True if some of the selected alerts were in no message.}
        at: {$ref: "#/components/schemas/Time"}
        error: {type: string}
        step: {type: integer, description: The number of the escalation step.}
        fallbackFor: {type: string, description: The receiver that failed.}

    Group:
      type: object
      required: [id, labels, count, states]
      properties:
        id: {$ref: "#/components/schemas/ID"}
        receiver: {type: string}
        labels: {$ref: "#/components/schemas/Labels", description: The grouping labels.}
        common: {$ref: "#/components/schemas/Labels", description: The other labels that all alerts share.}
        varying: {$ref: "#/components/schemas/Counts", description: The number of values of each remaining label.}
        annotations: {$ref: "#/components/schemas/Labels", description: The annotations that all alerts share.}
        count: {type: integer}
        states: {$ref: "#/components/schemas/States"}
        severities: {$ref: "#/components/schemas/Strings"}
        summary: {type: string, description: "With `brief`, the start of the summary annotation if all alerts share it."}
        deliveries: {type: array, maxItems: 12, items: {$ref: "#/components/schemas/Delivery"}}
        deliveriesTotal: {type: integer}
        ackCounts: {$ref: "#/components/schemas/Counts", description: The group's acknowledged alerts by acknowledgement ID. An alert can have several.}
        ackedCount: {type: integer, description: "The alerts with an acknowledgement, including silenced ones."}
        since: {$ref: "#/components/schemas/Time"}
        examples: {type: array, maxItems: 3, items: {$ref: "#/components/schemas/Alert"}}
        alertNames:
          type: array
          description: Present if the group has more than one alert name.
          maxItems: 100
          items:
            type: object
            properties:
              name: {type: string}
              count: {type: integer}
              active: {type: integer}
              severities: {$ref: "#/components/schemas/Strings"}
              annotations: {$ref: "#/components/schemas/Labels", description: The annotations that all alerts of this name share.}
              examples: {type: array, maxItems: 3, items: {$ref: "#/components/schemas/Alert"}}

    Event:
      type: object
      required: [at, kind, text, ok, labels]
      properties:
        at: {$ref: "#/components/schemas/Time"}
        kind: {$ref: "#/components/schemas/EventKind"}
        text: {type: string}
        ok: {type: boolean, description: False for a failed notification.}
        error: {type: string}
        receiver: {type: string}
        group: {type: string, description: The group key or the silence ID.}
        groupId: {$ref: "#/components/schemas/ID"}
        node: {type: string, description: The name of the replica on which the event occurred.}
        host: {type: string, description: A readable name for that replica.}
        labels: {$ref: "#/components/schemas/Labels"}

    IncidentDelivery:
      type: object
      required: [receiver, outcome]
      properties:
        receiver: {type: string, description: The receiver and its integration.}
        outcome: {type: string, enum: [notified, muted, brief, missed, unknown, waiting]}
        notifiedAt: {$ref: "#/components/schemas/Time", description: The first notification.}
        reason: {type: string, description: For any outcome but notified.}
        kind: {type: string, enum: [escalation, fallback]}
        lastSentAt: {$ref: "#/components/schemas/Time", description: The last further notification in the period that had the alert as firing.}
        failedAt: {$ref: "#/components/schemas/Time", description: "If it was notified, the start of the last run of failures in the period."}
        error: {type: string}

    IncidentRecord:
      type: object
      description: The first four properties are those of the first notification, or else of the delivery that decides the outcome.
      required: [receiver, outcome, beganAt, deliveries]
      properties:
        receiver: {type: string}
        outcome: {type: string, enum: [notified, muted, brief, missed, unknown, waiting]}
        notifiedAt: {$ref: "#/components/schemas/Time"}
        reason: {type: string}
        beganAt: {$ref: "#/components/schemas/Time"}
        endedAt: {$ref: "#/components/schemas/Time"}
        firing: {type: boolean, description: "The incident is open. Without this and endedAt, its end is unknown."}
        name: {type: string, description: Only in /history.}
        deliveries: {type: array, items: {$ref: "#/components/schemas/IncidentDelivery"}}
        fingerprint: {$ref: "#/components/schemas/ID", description: Only in /history.}
        labels: {$ref: "#/components/schemas/Labels", description: Only in /history.}

    NoiseRanking:
      type: object
      required: [count, rows]
      properties:
        count: {type: integer, description: The number of rows before the limit was applied.}
        rows: {type: array, items: {$ref: "#/components/schemas/NoiseRow"}}

    NoiseRow:
      type: object
      properties:
        name: {type: string}
        notifications: {type: integer}
        failures: {type: integer}
        firings: {type: integer}
        flaps: {type: integer, description: Firings within 30 minutes of the alert's last end.}
        firingMs: {type: integer, description: The time during which any alert fired. It is 0 for a receiver and with the receiver parameter.}
        acks: {type: integer}
        medianAckMs: {type: integer, description: Measured from the first notification. It is 0 without acknowledgements.}
        incidents: {$ref: "#/components/schemas/Counts", description: "Incidents by outcome. For a receiver, the outcome is that at its integrations."}
        series:
          type: object
          description: One value for each bucket from seriesStart on.
          properties:
            notifications: {type: array, items: {type: integer}}

    Explanation:
      type: object
      required: [summary, labels, steps, timeline]
      properties:
        incident: {$ref: "#/components/schemas/IncidentRecord", description: Present once the alert is notified or has ended.}
        matchesTotal: {type: integer, description: Present if more alerts match than are explained.}
        notFound: {type: boolean, description: "No alert, rule or event matches."}
        warnings: {$ref: "#/components/schemas/HistoryWarnings"}
        similarName: {type: string, description: A current alert name that the filter may have meant.}
        summary: {type: string}
        labels: {$ref: "#/components/schemas/Labels"}
        annotations: {$ref: "#/components/schemas/Labels", description: "For an incident that has ended, its recorded text. Otherwise those of the stored alert. Absent if neither exists."}
        annotationsOmitted: {type: integer, description: Those that were too large for the history.}
        generatorURL: {type: string, description: From the same source as the annotations.}
        capturedAt: {$ref: "#/components/schemas/Time", description: "When the alert had the recorded text: at its first notification, or else when it began."}
        firings: {type: integer, description: How often the alert fired within the incident.}
        timeline:
          type: array
          description: What happened to the incident, oldest first. Consecutive failures or repeats at one integration share an entry.
          items:
            type: object
            required: [at, event, text]
            properties:
              at: {$ref: "#/components/schemas/Time"}
              event:
                type: string
                enum: [started, fired again, muted, unmuted, failing, notified, escalated, repeated, duplicate, incomplete,
                       acknowledged, ack removed, resolved, resolution, brief, missed, unknown, omitted]
              text: {type: string}
        steps:
          type: array
          items:
            type: object
            required: [step, ok, text]
            properties:
              step: {type: string}
              ok: {type: [boolean, "null"], description: False if this step stopped the notification.}
              text: {type: string}
              route: {type: integer, description: An index into the response of /routes.}
              beganAt: {$ref: "#/components/schemas/Time", description: The start of an earlier or later incident.}
              expiresAt: {$ref: "#/components/schemas/Time", description: The end of the acknowledgement.}

    Route:
      type: object
      required: [matchers, receiver, alerts, subtreeAlerts]
      properties:
        parent: {type: integer, description: The index of the parent route. The root has none.}
        matchers: {type: string}
        receiver: {type: string}
        continue: {type: boolean}
        alerts: {type: integer, description: The alerts that end at this route.}
        subtreeAlerts: {type: integer, description: The alerts that end at this route or below it.}
        matched: {type: boolean, description: The labels of the filter select this route.}
        integrations: {type: array, items: {type: string}, description: The kinds of integration that the receiver has.}
        rotation: {type: array, items: {type: string}, description: The members of the receiver's rotation.}
        fallback: {$ref: "#/components/schemas/DelayedReceiver"}
        escalation: {type: array, items: {$ref: "#/components/schemas/DelayedReceiver"}}
        groupBy: {type: array, items: {type: string}}
        groupWaitSeconds: {type: number}
        groupIntervalSeconds: {type: number}
        repeatIntervalSeconds: {type: number}
        muteTimeIntervals: {type: array, items: {$ref: "#/components/schemas/RouteInterval"}}
        activeTimeIntervals: {type: array, items: {$ref: "#/components/schemas/RouteInterval"}}

    Shift:
      type: object
      required: [member, startsAt, endsAt]
      properties:
        member: {type: string}
        startsAt: {$ref: "#/components/schemas/Time"}
        endsAt: {$ref: "#/components/schemas/Time"}
        override: {type: string, description: The ID of the override that applies.}

    Override:
      type: object
      required: [id, member, startsAt, endsAt, updatedAt, createdBy, comment]
      properties:
        id: {type: string}
        member: {type: string}
        startsAt: {$ref: "#/components/schemas/Time"}
        endsAt: {$ref: "#/components/schemas/Time"}
        updatedAt: {$ref: "#/components/schemas/Time"}
        createdBy: {type: string}
        comment: {type: string}
        ignored: {type: boolean, description: Present if the receiver is no longer a member.}
        replaced: {type: string, enum: [partly, fully], description: Present if later overrides apply in the rest of its period.}
        replacedBy: {type: array, items: {type: string}, description: The first 16 of their IDs.}
        alsoOnDutyFor: {type: string, description: A rotation of the same escalation that has this member on duty meanwhile.}

    DelayedReceiver:
      type: object
      description: An escalation step or a fallback.
      required: [afterSeconds, receiver, integrations]
      properties:
        afterSeconds: {type: number}
        receiver: {type: string}
        integrations: {type: array, items: {type: string}}
        rotation: {type: array, items: {type: string}}
        fallback: {$ref: "#/components/schemas/DelayedReceiver"}

    RouteInterval:
      type: object
      required: [name, containsNow]
      properties:
        name: {type: string}
        containsNow: {type: boolean, description: The current time is in the interval.}

    Replica:
      type: object
      description: A member that sends no status has only the required properties, alertSharing and tcpFallback.
      required: [name, address, self, up, problems]
      properties:
        name: {type: string}
        address: {type: string}
        host: {type: string, description: The host name and address of a member whose name is a generated one.}
        self: {type: boolean}
        up: {type: boolean}
        left: {type: boolean, description: Present and true if the replica was shut down.}
        alertSharing:
          type: string
          enum: [active, different-configuration, disabled, unsupported]
          description: Whether this replica exchanges alerts with another member, and if not, why.
        tcpFallback: {type: boolean, description: "True if another member does not respond to UDP, so that messages to it are sent over TCP."}
        capabilities: {$ref: "#/components/schemas/Strings"}
        version: {type: string}
        phase: {type: string, enum: [starting, syncing, active], description: Only an active replica sends notifications.}
        shard: {type: integer, description: The value of --cluster.shard. It is absent for shard 0.}
        configuration: {type: string, description: The hash of the alerting configuration.}
        reloadFailed: {type: boolean, description: Present and true if the last reload failed.}
        rules: {type: integer, description: The number of loaded rules. It is absent without the Prometheus component.}
        silences: {type: integer}
        alerts: {type: integer}
        clockOffsetSeconds: {type: number}
        lastSeenAgeSeconds: {type: number}
        problems: {$ref: "#/components/schemas/Strings", description: The worst comes first.}
        problemRank: {type: integer, description: Orders replicas by their first problem. Lower is worse.}
