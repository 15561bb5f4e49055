# The constants with the name of a limit that docs/reference/limits.md does not name, by reason. Each line has a file of src or web, and its constants.

# The size of a batch, a page or a piece of work, or the size at which another way is taken. The rest follows, and the result is the same.
pieces:
  cluster/bus/cluster/peer-directory: sharedBatchMax
  cluster/bus/cluster/shared-confirmation: copiesMax
  cluster/bus/lanes/body-slab: chunkMaxBytes
  cluster/bus/lanes/in-lane: ackBytesMax
  cluster/bus/machine/interest-row: rowIdsMax
  cluster/bus/machine/pattern-summary: topicRowsMax wildcardsMax textLengthMax rowsMax rowHashesMax
  cluster/bus/machine/receive-window: ackEventsMax
  cluster/bus/machine/segment-table: textMax probesMax
  cluster/bus/responder: smallCountMax
  cluster/link/machine/assemblies: announcedTimesMax
  cluster/link/machine/frame-reader: scratchMaxBytes
  cluster/link/machine/long-payloads: copyMaxBytes
  cluster/link/machine/stream-table: slotsMax
  cluster/link/stream-connection: itemBytesMax
  cluster/membership/machine/dissemination: misfitsMax
  cluster/membership/machine/member-table: leafBitsMax
  cluster/membership/machine/metadata: pullsMax
  cluster/membership/membership-loop: drainTurnsMax
  cluster/rpc/byte-block: sharedBytesMax
  cluster/rpc/serving/route-cache: plainBytesMax
  cluster/rpc/turn-clock: usesMax staleMax
  cluster/table/machine/table-limits: tableLimits.chunkBytes tableLimits.chunksPerTurnMax
  config/yaml: shortLengthMax
  console/access/api-tokens: deletionsMax
  console/clients/long-messages: shortMessageBytesMax
  console/clients/socket-session: promptAlternativesMax
  console/console-app: shortBodyBytesMax
  core/collections/sorted-records: chunkLengthMax
  core/collections/split-map: firstMax
  core/heap-bytes: depthMax
  core/value-paths: depthMax
  expression/fast-expression: shortLengthMax
  expression/metered-expression: typeDepthMax
  expression/sliced-evaluation: slicesInStepsMax
  expression/work-costs: narrowFieldsMax depthMax
  features/bridges/ends/kafka/fetch-partitions: fetchBytesMax
  features/bridges/ends/kafka/partition-reading: chunkRecordsMax chunkBytesMax
  features/bridges/ends/rocketmq/classic/classic-writer: requestBytesMax
  features/bridges/ends/rocketmq/classic/inbox: deliverCountMax deliverBytesMax
  features/bridges/ends/rocketmq/classic/queue-reader: pullCountMax
  features/bridges/ends/rocketmq/rocketmq-end: callsMax
  features/bridges/forwards: encodedAtOnceBytesMax decodedAtOnceBytesMax
  features/bridges/part-runner: topicCharsMax
  features/bridges/queue-writer: groupRecordsMax groupBytesMax
  features/bridges/receiver: togetherMax
  features/broker/access/asked-rights: questionsMax
  features/broker/bus-routes: fewFiltersMax
  features/broker/cluster/held-topics: filtersMax
  features/broker/cluster/owned-slots: sameTurnChangesMax
  features/broker/cluster/retained-reader: pagesMax
  features/broker/cluster/serve-in-parts: partsMax
  features/broker/gateway/write-joined: inHeapBytesMax
  features/broker/interest: patternsMax
  features/broker/kept-connect: lightBytesMax
  features/broker/machine/session: aheadBytesMax
  features/broker/machine/slot/broker-slot: fewIncomingMax
  features/broker/machine/slot/covering-filters: coveringFiltersMax
  features/broker/machine/slot/slot-delayed: tickMessagesMax
  features/broker/machine/slot/slot-journal: writeBytesMax
  features/broker/machine/slot/slot-lists: itemsMax visitedMax
  features/broker/machine/slot/slot-retained: sweepMessagesMax pageTopicsMax
  features/broker/shared-deny-list: pageMax
  features/broker/subscription-requests: pieceRefusalsMax pieceLookupsMax unannouncedMax
  features/devices/directory/device-record: wholeBytesMax
  features/devices/directory/kept/split-news: partWeightMax
  features/devices/directory/lists/record-sieve: searchedBytesMax patternBytesMax
  features/devices/directory/slot-queries: visitedMax foundMax
  features/devices/gateway/waiting-messages: bytesPerCallbackMax
  features/devices/kinds: shortLengthMax
  features/devices/network/coap/coap-options: blockBytesMax
  features/devices/network/modbus/register-table: countMax
  features/devices/wanted/wanted-records: walksMax
  features/edge/packer: shareMax
  features/edge/screen-records: shortValueBytesMax batchBytesMax
  features/files/wires: callBytesMax
  features/history/commands/import-readings: batchWeightMax
  features/history/databases/database-reader: databaseLimits.groupsAtOnce databaseLimits.devicesAtOnce
  features/history/databases/database-store: sentBytesMax
  features/history/embedded/batches: batchValuesMax
  features/history/embedded/embedded-store: writeBytesMax
  features/history/embedded/fresh-data: blockReadingsMax blockPropertiesMax entriesMax ageMaxMs removalsMax
  features/history/embedded/hour-builder: heldMax
  features/history/embedded/machine/plan-job: runningMax removalsMax movedBytesMax movedTablesMax
  features/history/embedded/shapes: blockWeightMax
  features/history/embedded/store-reader: groupDevicesMax mergedDevicesMax
  features/history/embedded/summary-group: heldMax
  features/history/files/read-csv: titleLinesMax headLengthMax
  features/history/files/write-parquet: groupRowsMax groupTextLengthMax
  features/history/intake/written-points: recordPartsMax
  features/history/query/read-lists: batchWeightMax
  features/jobs/job-commits: claimsMax
  features/jobs/job-worker: writesMax
  features/objects/alarms: ringingMax
  features/rollouts/machine/rollout-machine: wokenMax
  features/rollouts/rollout-store: commitWritesMax commitLengthMax
  features/rules/facts/facts-line: turnItemsMax
  features/rules/kinds: shortLengthMax
  features/rules/mutes/shared-mutes: pageMax
  features/rules/pace/key-line: smallBytesMax
  features/rules/pace/waiting-line: turnItemsMax
  features/rules/share/backlog: turnItemsMax
  features/rules/share/key-memory: decodedBytesMax.tenant decodedBytesMax.rule
  features/rules/share/shared-tables: keyLengthMax
  features/rules/state/missed-removals: alarmsMax
  features/rules/state/outbox: pacedFillMax
  features/rules/state/rule-state: changedMax writeBytesMax
  features/rules/state/unconfirmed-keys: writesMax keysMax
  features/shared/collection: pageSizeMax
  features/shared/shared-wire: deletesMax
  host/operations/paging: rowBytesMax
  io/codec/api: lentBytesMax
  io/codec/heap-pace: shortBytesMax
  io/codec/json-writer: depthMax
  io/codec/known-bytes: aroundPartsMax
  io/codec/layout-decoder: layoutsMax missesMax valueBytesMax depthMax
  io/codec/leaf-reader: shortTextMax
  io/codec/msgpack-lane: sightingsMax recordKeysMax recordTextMax
  io/codec/msgpack-scan: sharedRecordsMax fastFieldsMax
  io/codec/record-reader: failuresMax runBytesMax
  io/codec/record-writer: shortTextMax arrayItemsMax failuresMax
  io/codec/shape: shapesMax runTextMax nodesMax keyTextMax depthMax
  io/codec/shape-cache: sightingsMax triesMax failuresMax
  io/codec/sliced-writer: recordsMax
  io/codec/small-value-writer: bytesMax depthMax textLengthMax
  io/mqtt/machine/large-packet: startBytesMax
  io/storage/log-cleaner: filesMax
  io/storage/log-keeper: agedFilesMax
  io/storage/log-options: segmentBytesMax
  io/storage/machine/log-writer: heldBytesMax writeBytesMax
  io/storage/machine/recent-bytes: writeBytesMax
  io/storage/machine/record-cursor: keptBytesMax
  io/storage/machine/record-writer: keptTopicBytesMax
  io/storage/machine/seek-index: distanceBytesMax
  io/storage/machine/segment-rewriter: rowMax
  io/storage/sync-gate: placesMax
  io/transport/accept-batches: batchMax
  io/transport/tcp-connections: shortBytesMax
  io/transport/transport-defaults: readingMsMax
  state/placement/machine/placement-limits: placementLimits.pieceBytes placementLimits.handoversMax placementLimits.startsMax placementLimits.sparesMax
  state/placement/machine/record-memory: packedBytesMax
  state/placement/machine/slot-pace: unpacedSlotsMax
  state/placement/registry-ledger: batchMax
  state/placement/stored/slot-tables: sameTurnKeysMax togetherBytesMax togetherKeysMax
  state/registry/client/copy-registry: writesMax charactersMax
  state/registry/external/sql/sql-tables: pageRevisionsMax
  state/resources/resource-editor: deletionsMax shortLengthMax
  state/streams/append-line: recordsMax bytesMax
  state/streams/copies/beat-join: recordsMax
  state/streams/room/index-room: stepBytesMax
  state/streams/stream-recorder: largeInRowMax
  state/takers/beat: eventsMax
  state/takers/own-takers: writesMax

# A cache, or notes that are forgotten when they are many. What is missing is found, sent or computed again, or makes a count or a hint less exact.
caches:
  cluster/access/guess-limit: countersMax knownMax
  cluster/access/passwords: knownMax
  cluster/access/revocations: namesMax
  cluster/bus/lanes/body-slab: freeBytesMax
  cluster/bus/machine/topic-numbers: topicNumbersMax
  cluster/link/direct-links: namesMax
  cluster/link/machine/joined-frames: droppedMax
  cluster/membership/machine/last-epochs: namesMax
  cluster/membership/machine/round-trips: samplesMax
  cluster/membership/machine/spread: originsMax
  cluster/rpc/call-metadata: routesMax
  cluster/rpc/calling/rpc-clients: namedMax
  cluster/rpc/input-copies: spareBytesMax
  cluster/table/machine/table-limits: floorsMax tableLimits.logMax
  console/access/pending-ends: idsMax
  console/clients/short-event: keptLengthMax
  core/bytes: keptBytesMax
  features/bridges/file/secret-keeper: secretsMax
  features/bridges/forwards: topicsMax
  features/bridges/waiting-retained: topicsMax
  features/broker/access/changed-accounts: accountsMax
  features/broker/access/client-gate: clientsMax
  features/broker/bus-routes: topicsMax idsMax
  features/broker/cluster/offline-events: closedMax
  features/broker/cluster/resends: failuresMax
  features/broker/cluster/retained-reader: replacedMax
  features/broker/cluster/stored-subscribers: knownTopicsMax knownLengthMax knownSubscriptionsMax
  features/broker/devices/device-view: echoesMax
  features/broker/machine/router: knownTopicsMax
  features/broker/machine/slot/new-subscribers: topicsMax
  features/broker/machine/slot/slot-routes: knownTopicsMax
  features/devices/directory/ended-logins: devicesMax
  features/devices/directory/record-index: namesMax
  features/devices/gateway/client-claims: watchedMax
  features/devices/gateway/device-commands: expiredMax
  features/devices/gateway/retained-states: sourcesMax reportsMax
  features/devices/network/mqtt-client/narrow-filters: topicsMax topicCharactersMax filtersMax levelsMax
  features/devices/protocols/client-memory: entriesMax
  features/devices/protocols/home-assistant/home-assistant-protocol: unknownBytesMax
  features/devices/wanted/known-wishes: cachedMax
  features/devices/wanted/wish-table: removedMax removedBytesMax
  features/edge/screen-records: verdictsMax
  features/edge/source-topics: knownMax
  features/files/signed-contents: cachedSealsMax
  features/history/embedded/machine/manifest: gapsMax
  features/history/embedded/page-store: damagedMax
  features/history/files/row-reader: propertiesMax
  features/history/intake/flatten-readings: plainKeysMax
  features/history/intake/history-intake: meaningsMax
  features/history/intake/own-times: seriesMax savedMax idsMax
  features/objects/node-objects: rolesMax
  features/objects/object-client: gettersMax
  features/operations/measure-load: samplesMax
  features/rules/cluster/peer-clocks: clocksMax
  features/rules/facts/device-cache: takenMax
  features/rules/rule-monitor: warnedKeysMax
  features/rules/trial/trial-devices: cacheBytesMax
  features/shared/collection: logSizeMax
  io/codec/known-bytes: searchesMax
  io/storage/machine/record-writer: keptTopicsMax
  io/transport/memory-network: targetsMax
  io/transport/udp-datagrams: addressesMax
  node/certified-gossip: addressesMax
  node/guests/topic-meter: meteredTopicsMax
  state/placement/answer-memory: answersMax
  state/placement/machine/history: historyTermsMax
  state/registry/external/etcd/etcd-backend: leasesMax
  state/registry/machine/replicated-state: stateLimits.clientsMax
  state/secrets/key-agreement: membersMax
  state/streams/copies/room-search: answerAgeMaxMs
  state/streams/lives/log-lives: livesMax
  state/streams/machine/term-history: oldTermsMax
  state/streams/reading/past-readings: readingsMax
  state/streams/room/index-table: entriesMax
  state/streams/topic-filter: topicsMax answersBytesMax

# A window or a queue between parts of scalebus. When it is full, the sender waits or repeats, or the work ends by its own deadline.
queues:
  cluster/access/held-items: pendingBytesMax
  cluster/bus/cluster/lane-feed: grantedMax
  cluster/bus/cluster/peer-directory: ownLanesMax
  cluster/bus/lanes/handled-reports: resultsMax
  cluster/bus/lanes/in-lane: answersMax
  cluster/bus/lanes/stuck-watch: refusalsMax
  cluster/bus/subscriber: laneRoomMax
  cluster/link/machine/pace: windowMaxBytes probesMax
  cluster/link/relay: waitingBytesMax
  cluster/membership/machine/anti-entropy: welcomersMax
  cluster/membership/machine/facts: reportedLeavesMax
  cluster/membership/machine/new-life-check: checksMax
  cluster/membership/machine/private-suspicions: suspicionsMax
  cluster/membership/machine/relay: pingsMax
  cluster/membership/machine/replay-window: windowMax
  cluster/membership/machine/swim-engine: spreadsMax
  cluster/membership/machine/swim-parts: probesQueuedMax metadataQueuedMax
  cluster/membership/swim-streams: exchangesMax
  console/clients/socket-outbox: windowMax
  features/bridges/ends/jetstream-end: unconfirmedMax
  features/bridges/mqtt/mqtt-inbox: messagesMax bytesMax
  features/bridges/mqtt/mqtt-link: bufferedBytesMax
  features/broker/session-entry: givenMax
  features/devices/network/mqtt-client/broker-client: handlingMax backlogMax
  features/devices/simulated/device-link: bufferedBytesMax
  features/devices/wanted/wanted-records: wantedLimits.readyMax wantedLimits.lateMs
  features/edge/store-parts: waitingBytesMax
  features/rules/facts/device-cache: repairsMax
  features/rules/state/change-questions: openBytesMax leadMax
  io/storage/log-options: waitingBytesMax
  io/transport/transport-defaults: pausedBytesMax
  node/certified-gossip: heldMax visitsMax.in visitsMax.out
  node/guests/early-callers: earlyMax
  state/placement/key-call: repeatableMax
  state/placement/machine/placement-limits: placementLimits.windowBytes
  state/placement/peer-channels: waitingBytesMax
  state/registry/embedded/link-channel: bytesMax
  state/registry/embedded/voter-driver: openCheckpointsMax
  state/registry/machine/raft/raft-machine: heldMax

# The longest pause, wait or number of tries of one step. If it ends in an error, that error is about what did not answer.
times:
  cli/project/ask-again: triesMax
  cli/project/dev-child: devStopMaxMs
  cli/project/dev-nodes: askMaxMs
  cli/project/dev-resources: readyMaxMs
  cli/project/node-process: startMaxMs
  cluster/link/linkless-watch: quietLooksMax looksMax
  cluster/link/stream-drain: endingMaxMs
  cluster/membership/machine/anti-entropy: waitMsMax waitBehindMsMax
  cluster/membership/machine/metadata: triesMax brokenMax
  cluster/membership/machine/relay: nackMsMax
  cluster/membership/machine/suspicion: extensionMax
  cluster/membership/machine/swim-profiles: patientMaxMs impatientNodesMax
  cluster/membership/seed-loop: joinRetryMaxMs lookUpMaxMs
  cluster/rpc/link-values: failuresMax
  cluster/table/machine/table-limits: tableLimits.patienceMs
  console/clients/socket-connection: silentTicksMax
  console/live-feed: quietMaxMs
  core/time/when-overdue: additionalMaxMs
  features/bridges/ends/http/http-end: roundsMax
  features/bridges/ends/kafka/kafka-writer: attemptsMax
  features/bridges/ends/rocketmq/classic/group-member: askMaxMs
  features/bridges/intake: keptMaxMs
  features/bridges/left-sessions: connectionsMax
  features/bridges/machine/blame: strikesMax failuresMax newFailuresMax
  features/bridges/mqtt/mqtt-end: lostLinksMax
  features/bridges/mqtt/mqtt-outbox: endsMax
  features/bridges/receiver: keepRetryMaxMs
  features/bridges/running-bridge: turnsMax
  features/bridges/server-links: retryAfterMaxMs
  features/broker/access/message-pace: joinedPausesMax
  features/broker/cluster/broker-peers: replyMsMax
  features/broker/cluster/effect-waits: waitMsMax
  features/broker/cluster/offline-events: offlineMsMax
  features/broker/cluster/retained-writes: storedMsMax
  features/broker/cluster/slot-outbox: answerMsMax
  features/devices/directory/backups/held-values: stopMsMax
  features/devices/directory/device-search: roundsMax
  features/devices/directory/news-outbox: stopMsMax
  features/devices/directory/rounds: pauseMsMax
  features/devices/directory/secrets/overlap-ends: waitMsMax
  features/devices/network/modbus/modbus-poller: missesMax
  features/devices/network/mqtt-client/retained-reader: waitsMax
  features/devices/simulated/machine/device-update: attemptsMax
  features/devices/wanted/machine/device-sync: pauseMsMax promptTriesMax
  features/files/catalog: triesMax
  features/history/embedded/machine/plan-job: waitMaxMs
  features/jobs/job-worker: drainMsMax
  features/operations/commands/drain-node: stopMaxMs
  features/rollouts/machine/rollout-machine: sendsMax lateLooksMax unledMaxMs
  features/rules/cluster/peer-clocks: answerMsMax
  features/rules/cluster/peer-questions: answerMsMax
  features/rules/cluster/rule-service: answerMsMax
  features/rules/facts/device-cache: readsMax
  features/rules/machine/move-state: behindMsMax
  features/rules/state/event-forwarder: waitMsMax
  features/rules/state/key-timers: yieldMsMax
  features/shared/shared-client: snapshotMsMax
  host/node-modules: moduleStopMsMax
  io/nodejs/folder-lock: attemptsMax
  io/nodejs/node-clock: delayMaxMs
  io/storage/machine/write-pace: restMaxMs
  io/transport/accept-batches: waitMsMax
  io/transport/awake-loop: skipMax
  io/transport/memory-connection: retryMaxMs retriesMax
  node/assemble: withdrawMsMax finalMsMax leaveMsMax
  node/node-ports: anyPortTriesMax
  node/processes/supervisor: startMaxMs stopMaxMs
  node/when-settled: settleMsMax
  state/placement/key-call: movesMax
  state/placement/key-caller: unlinkedMsMax
  state/placement/machine/holder-leases: questionsMax
  state/placement/machine/placement-limits: placementLimits.askAgainMs placementLimits.askBehindMs placementLimits.backOffMs placementLimits.silentMs placementLimits.restartMs placementLimits.confirmMs placementLimits.restoreMs placementLimits.settledMs placementLimits.offerMs placementLimits.copyOfferMs placementLimits.handoverMs placementLimits.partialMs
  state/placement/role-home: leaveMsMax
  state/registry/embedded/leader-finder: electionMsMax
  state/registry/embedded/voter-changes: changeMsMax lagMax
  state/registry/external/zookeeper/zookeeper-client: connectMsMax
  state/registry/machine/raft/election-patience: factorMax
  state/resources/local-resource: waitingTriesMax
  state/resources/resource-editor: triesMax
  state/streams/copies/recording-handover: standbyMaxMs
  state/takers/node-takers: unknownMaxMs
  state/takers/own-takers: unclaimedMaxMs replacedMaxMs waitMaxMs
  state/takers/taker-line: pauseMaxMs

# A bound of a protocol or a stored format. A correct peer does not pass it, or a limit on the page comes first.
formats:
  cli/import/mosquitto-format: packetBytesMost
  cluster/access/guess-limit: tokenBytesMax
  cluster/bus/machine/interest-row: nameBytesMax
  cluster/link/hello-message: fieldBytesMax capabilitiesMax
  cluster/link/machine/connection-frames: echoMaxBytes
  cluster/link/machine/frame: int31Max
  cluster/membership/machine/message-fields: incarnationMax attachedTablesMax addressBytesMax
  cluster/membership/machine/receiver: amplificationMax
  cluster/rpc/call-metadata: traceHeadersMax traceBytesMax
  cluster/rpc/composite-metadata: entriesMax nameBytesMax
  cluster/table/machine/table-limits: tablesMax tableNameBytesMax tableLimits.keyBytesMax tableLimits.valueBytesMax
  config/yaml-pieces: signsMax
  console/relay-call: inputHeapBytesMax
  core/error-body: bodyMax
  core/limits: datagramBytesMax
  features/bridges/ends/rocketmq/classic/frames: headerBytesMax jsonBytesMax
  features/bridges/ends/rocketmq/classic/routes: brokersMax queuesMax
  features/bridges/ends/rocketmq/grpc-connection: answerBytesMax
  features/bridges/ends/sql/mysql: indexCharactersMax
  features/broker/api/event-message: expiryMaxMs
  features/broker/gateway/mqtt-connack: packetHeaderBytesMax
  features/broker/machine/session: packetIdMax
  features/devices/network/modbus/modbus-frames: modbusFrameBytesMax lateAgeMax
  features/devices/network/modbus/modbus-line: noiseBytesMax
  features/devices/protocols/sparkplug/metric-values: pathLengthMax
  features/edge/store-parts: chunkBytesMax itemsMax
  features/history/blocks/integer-list: widthMax integerMax
  features/history/embedded/machine/device-list: nameBytesMax
  features/history/embedded/machine/pages: nameBytesMax
  features/history/intake/reading-limits: longMax
  features/history/machine/periods: timeMsMax
  features/objects/object-wire: nameBytesMax
  features/rules/state/key-store: keptBytesMax
  features/rules/trial/trial-event: timeMsMax
  io/codec/msgpack-scan: heapPerByteMax bigintBytesMax
  io/codec/record-writer: characterBytesMax
  io/mqtt/machine/packet-framer: headerBytesMax
  io/nodejs/folder-lock: socketPathMax
  io/nodejs/node-resolver: listBytesMax
  io/storage/machine/layout: bodyBytesMax
  io/storage/machine/record-writer: topicBytesMax
  io/storage/machine/state-change: textBytesMax
  io/transport/proxy-header: textBytesMax binaryBytesMax
  io/transport/rsocket-websocket: frameBytesMax
  state/placement/answer-memory: callerBytesMax headBytesMax
  state/placement/check-role: formatMax
  state/placement/machine/placement-wire: roleNameBytesMax keyBytesMax wireKeyBytesMax valueBytesMax
  state/registry/external/zookeeper/zookeeper-wire: packetBytesMax
  state/registry/machine/key-format: nameBytesMax valueBytesMax
  state/registry/machine/raft/raft-entry: entryBytesMax addressBytesMax idBytesMax
  state/registry/machine/raft/raft-follower: snapshotBytesMax
  state/registry/machine/raft/raft-message: voterIdBytesMax
  state/streams/machine/chunk: bodyBytesMax
  state/streams/machine/packed-records: topicBytesMax

# The range of one option, which its check names, or a setting of our own test clients.
ranges:
  cluster/rpc/calling/call-options: creditMax
  features/devices/network/framing/framing-field: deviceFrameBytesMax
  features/devices/network/modbus/modbus-plan: greetingBytesMax
  features/devices/simulated/device-link: limits.answerMs limits.inFlightMax limits.packetBytesMax
  features/devices/simulated/options: devicesMax
  features/operations/mqtt-load: limits.answerMs limits.inFlightMax limits.packetBytesMax
  features/shared/collection-handle: ttlMsMax
  node/options/node-fields: awakeUsMax
  state/placement/placement-rows: slotsMax

# How much a message, a log line, a summary or a page of the console shows.
shown:
  cluster/link/machine/connection-frames: endTextMaxBytes
  cluster/link/machine/frame-writer: errorDataMaxBytes
  cluster/membership/machine/receiver: lagMsMax
  cluster/rpc/calling/target-pool: listedMax
  cluster/rpc/serving/schema-check: faultsMax
  config/doubtful-texts: doubtsMax
  config/read: linesMax faultsMax
  config/yaml-pieces: errorsMax
  config/yaml-survey: repeatedKeysMax
  console/cluster-sample: smallClusterMax
  core/log-text: logTextMax
  features/bridges/ends/rocketmq/classic/frames: remarkLengthMax
  features/broker/client-reports: textLengthMax
  features/broker/commands/client-lines: shownBytesMax
  features/devices/commands/device-table: namesMax
  features/history/commands/import-readings: shownFaultsMax
  features/history/commands/print-history: behindMsMax widthMax
  features/history/embedded/machine/gap-notes: notesMax
  features/history/query/completeness: notesMax
  features/rollouts/firmware-dialects: textLengthMax
  features/rules/cluster/served-rules: shownMax
  features/rules/rule-file: examplesMax
  host/concerns: concernsMax charactersMax
  io/nodejs/repeat-limit-logger: comparedMax textsMax
  node/guests/topic-meter: shownTopicsMax
  node/summary/explain-receivers: receiversMax
  node/summary/node-summary: matchesMax similarMax
  state/resources/resource-editor: locatedLengthMax
  state/takers/awaited-concern: namesMax
  web/data/diff-lines: reachMax
  web/forms/schema-form: unfoldedMax
  web/ui/problems: problemsMax
  web/views/devices/bulk-work: shownMax
  web/views/devices/import-dialog: shownMax
  web/views/devices/model-values: samplesMax
  web/views/devices/products: rowsMax
  web/views/history/history: offersMax
  web/views/nodes: columnsMax
  web/views/overview/weak-points: subjectsMax
  web/views/rules/rule-trial: shownMax
  web/views/topology: drawnMax

# A threshold of an estimate or a search. It refuses nothing.
judgements:
  cli/project/file-stamps: depthMax
  console/fleet/fleet-record: recordersMax
  features/bridges/ends/sql/refused-keys: keysMax messagesMax
  features/bridges/ends/sql/upsert-order: aheadMsMax
  features/devices/commands/read-device-file: titleLinesMax
  features/devices/gateway/arrival-times: aheadMaxMs
  features/devices/network/mqtt-client/narrow-filters: answerMax
  features/devices/simulated/machine/plausible-values: wideDepthMax numberMax
  features/edge/source-path: placesMax
  features/history/intake/own-times: aheadMaxMs
  features/jobs/job-worker: skewMsMax
  features/operations/examine-node: clocksMax
  features/rules/check/can-be-true: casesMax
  features/rules/facts/rule-facts: stepsMax
  features/rules/machine/meters: noiseMax stepsMax sureStepsMax
  features/rules/mutes/mute-table: limits.endedFactor
  io/nodejs/public-host: routesMax

# A user can meet it, and the page or the one that it links to has it in words, rounded, or as a part of another number.
described:
  cluster/access/record-bytes: sharesMax.asked sharesMax.acknowledged sharesMax.small sharesMax.others
  console/clients/long-values: valuesMax
  core/limits: frameBytesMax
  features/bridges/ends/rocketmq/classic/messages: bodyBytesMax
  features/bridges/receiver: letterHeadersBytesMax letterBytesMax
  features/devices/network/coap/block-transfers: transfersMax
  features/files/signed-contents: cachedPartsMax
  features/history/intake/reading-limits: readingLimits.timeMsMax
  features/history/query/read-lists: pageWeightMax
  features/rules/share/key-memory: newKeysFillMax
  io/metrics/metrics-page: seriesBytesMax headBytesMax
  io/metrics/process-metrics: textBytesMax
  state/streams/room/index-room: shareMax
  web/views/overview/lists: rowsMax
