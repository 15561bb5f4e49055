/**
 * Counters of the broker on one node. Sessions and retained messages count on the node that owns them. From `connected`
 * on, the counters only grow.
 */
export interface BrokerCounters {
  /** Clients that are connected now. */
  clients: number;
  /** Sessions, including those whose client is offline. */
  sessions: number;
  /** Subscriptions of all sessions. */
  subscriptions: number;
  /** Retained messages. */
  retained: number;
  /** Bytes of the retained messages, with their topics. */
  retainedBytes: number;
  /** Messages on `$delayed/…` that are not due yet. */
  delayed: number;
  /** Bytes of the delayed messages. */
  delayedBytes: number;
  /** Sessions whose client is offline. */
  sessionsAway: number;
  /** Clients that were admitted. */
  connected: number;
  /** Clients that were refused. */
  refused: number;
  /** Connections that were closed without a CONNACK, so that their clients try again. */
  postponed: number;
  /** Clients that were disconnected by the deny list, or because their account or permissions changed. */
  revoked: number;
  /** Connections that had to wait, because their client connects in a loop. */
  connectsDelayed: number;
  /** Times that a client had to wait, because it sent more than its rate. */
  throttled: number;
  /** Filters that were refused. */
  filtersRefused: number;
  /** Clients that were disconnected because another one came with their client id. */
  takenOver: number;
  /** Clients that were disconnected because they broke a rule of MQTT. */
  violations: number;
  /** Messages received from clients. */
  messagesIn: number;
  /** Messages sent to clients, not counting redeliveries. */
  messagesOut: number;
  /** Messages that were sent again after a client reconnected. */
  repeated: number;
  /** Messages of clients that were not accepted: no permission, a limit, or a topic that cannot be used. */
  messagesRefused: number;
  /** Messages that another node did not confirm in time, or that were still in flight when the broker stopped. */
  unconfirmed: number;
  /** Messages that a client did not get, because its queue was full. */
  droppedFull: number;
  /** Messages that expired in a queue. */
  droppedExpired: number;
  /** Messages above the size that their client accepts. */
  droppedTooLarge: number;
  /** QoS 0 messages that were dropped because their client does not read. */
  droppedNotReading: number;
  /** Messages that a client refused. */
  droppedRefused: number;
  /** Retained messages that were not stored, because the limit is reached. */
  retainRefused: number;
  /** Sessions that have expired. */
  sessionsExpired: number;
  /**
   * Wills that were dropped because their client may not publish on their topic, and large wills of clients that the
   * heap guard disconnected.
   */
  willsDropped: number;
  /** Wills that were published. */
  wills: number;
  /**
   * Messages for a client that had disconnected without a session, or for a shared subscription without another member.
   */
  droppedNotConnected: number;
  /** Queued or direct messages on a topic that their client may not read. */
  droppedNotAllowed: number;
  /** Clients that were reported as offline because their node was lost. */
  clientsLost: number;
  /** Writes that were confirmed without a second replica, because no other broker was there. */
  storedOnOneNode: number;
  /**
   * Requests that had to be repeated to the owner of a slot, which is a partition of the sessions and retained
   * messages.
   */
  slotRetries: number;
  /** Requests to a slot that were not confirmed within a minute. */
  slotTimeouts: number;
  /** Stored records that could not be read. */
  unreadable: number;
  /**
   * Clients that were disconnected by a limit, because another client took their device over, or because their client
   * id is taken again and again.
   */
  evicted: number;
  /** Messages of devices with more user properties than an event can carry. */
  headersDropped: number;
}

/** Returns counters that are all 0. */
export function createBrokerCounters(): BrokerCounters {
  return {
    clients: 0,
    sessions: 0,
    subscriptions: 0,
    retained: 0,
    connected: 0,
    refused: 0,
    postponed: 0,
    revoked: 0,
    connectsDelayed: 0,
    throttled: 0,
    filtersRefused: 0,
    takenOver: 0,
    violations: 0,
    messagesIn: 0,
    messagesOut: 0,
    repeated: 0,
    messagesRefused: 0,
    unconfirmed: 0,
    droppedFull: 0,
    droppedExpired: 0,
    droppedTooLarge: 0,
    droppedNotReading: 0,
    droppedRefused: 0,
    retainRefused: 0,
    sessionsExpired: 0,
    wills: 0,
    willsDropped: 0,
    delayed: 0,
    delayedBytes: 0,
    retainedBytes: 0,
    sessionsAway: 0,
    droppedNotConnected: 0,
    droppedNotAllowed: 0,
    clientsLost: 0,
    storedOnOneNode: 0,
    slotRetries: 0,
    slotTimeouts: 0,
    unreadable: 0,
    evicted: 0,
    headersDropped: 0,
  };
}
