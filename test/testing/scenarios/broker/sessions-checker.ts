/**
 * The checks of the `sessions` simulation scenario, in which MQTT clients move between brokers that fail. Each function
 * compares what clients have received with the guarantees of MQTT, and returns one sentence for each violation.
 */

/** A message that a client has published. Its payload is unique. */
export interface SentMessage {
  readonly payload: string;
  readonly qos: 1 | 2;
  /** Equal for messages with the same publisher, topic and QoS, which must stay in order. */
  readonly orderingKey: string;
  /** True if the message must arrive. */
  readonly mustArrive: boolean;
}

/**
 * The guarantees to check in addition to arrival: no duplicates (`isExactlyOnce`, which only applies to QoS 2), and
 * order.
 */
export interface DeliveryGuarantees {
  readonly isExactlyOnce: boolean;
  readonly isOrdered: boolean;
}

/**
 * Compares the payloads that a subscriber got with the messages that were sent to it, both in order. `receiver` is its
 * name in the violations.
 */
export function findDeliveryViolations(
  receiver: string,
  sent: readonly SentMessage[],
  received: readonly string[],
  guarantees: DeliveryGuarantees,
): string[] {
  const sentPayloads = new Set(sent.map(({ payload }) => payload));
  const violations = received
    .filter((payload) => !sentPayloads.has(payload))
    .map((payload) => `${receiver} got ${payload}, which was not for it`);
  const lastIndexByKey = new Map<string, number>();
  for (const { payload, qos, orderingKey, mustArrive: isPromised } of sent) {
    const at = received.indexOf(payload);
    if (at < 0) {
      if (isPromised) violations.push(`${receiver} did not get ${payload}`);
      continue;
    }
    if (guarantees.isExactlyOnce && qos === 2 && received.lastIndexOf(payload) !== at) {
      violations.push(`${receiver} got ${payload} twice`);
    }
    if (guarantees.isOrdered && at < (lastIndexByKey.get(orderingKey) ?? 0)) {
      violations.push(`${receiver} got ${payload} too early`);
    }
    lastIndexByKey.set(orderingKey, at);
  }
  return violations;
}

/**
 * Checks what a subscriber that connects at the end of the run receives on one retained topic. If any message had to
 * arrive, one must be retained. It must be the last one that its publisher sent at that QoS, unless `hasFullGuarantees`
 * is false, as it is after a partition without replication.
 */
export function findRetainedViolations(
  sent: readonly SentMessage[],
  received: readonly string[],
  hasFullGuarantees: boolean,
): string[] {
  if (received.length === 0) {
    return sent.some(({ mustArrive: isPromised }) => isPromised) ? ['the retained message is lost'] : [];
  }
  // Only QoS 2 is checked, because a redelivery at QoS 1 may restore an older message.
  const retained = sent.find(({ payload, qos }) => payload === received.at(-1) && qos === 2);
  if (
    !hasFullGuarantees ||
    retained === undefined ||
    sent.findLast(({ orderingKey: line }) => line === retained.orderingKey) === retained
  ) {
    return [];
  }
  return [`${retained.payload} is retained, and not the last`];
}

/**
 * Checks the live messages of a device that publishes `online N` on its connection N, whose will is `offline N`. A will
 * must precede all messages of a later connection. Only the connections in `admitted`, which got a CONNACK, are
 * checked, because any other may have reached the broker after a later one.
 */
export function findWillViolations(received: readonly string[], admitted: ReadonlySet<number>): string[] {
  let latest = 0;
  return received.flatMap((payload) => {
    const [state, digits] = payload.split(' ');
    const number = Number(digits);
    if (state === 'online') latest = Math.max(latest, number);
    const isLate = state === 'offline' && number < latest && admitted.has(number);
    return isLate ? [`the will of connection ${number} came after a message of connection ${latest}`] : [];
  });
}

/** The clients at the end of a run. */
export interface ClientsAtEnd {
  /** Clients that share one id. */
  readonly sameIdClients: readonly { readonly state: string }[];
  /**
   * Clients with a persistent session. `newSessionCount` counts the connections for which the broker had no session,
   * which may happen only at the first one.
   */
  readonly persistentClients: readonly { readonly clientId: string; readonly newSessionCount: number }[];
  /** Clients whose will payload is the name of their node. */
  readonly devices: readonly { readonly node: string; readonly state: string }[];
  /** The wills that were published. */
  readonly wills: readonly string[];
}

/**
 * Checks that a client id has only one connection, that persistent sessions survive, and that a will is published
 * exactly once for a client that has gone. If `hasFullGuarantees` is false, after a partition, only the checks of
 * connected clients apply.
 */
export function findClientViolations(
  { sameIdClients: twins, persistentClients: roamers, devices, wills }: ClientsAtEnd,
  hasFullGuarantees: boolean,
): string[] {
  const violations = devices.flatMap(({ node, state }) => {
    const count = wills.filter((payload) => payload === node).length;
    const isCorrect = state === 'connected' ? count === 0 : count === 1 || !hasFullGuarantees;
    return isCorrect ? [] : [`the device on ${node} is ${state}, and its will came ${count} times`];
  });
  if (twins.every(({ state }) => state === 'connected')) violations.push('two clients with one id are connected');
  for (const { clientId, newSessionCount } of roamers) {
    if (hasFullGuarantees && newSessionCount > 1) violations.push(`${clientId} lost its session`);
  }
  return violations;
}
