/** A message that a client has published. Its payload is unique. */
export interface SentMessage {
  readonly payload: string;
  readonly qos: 1 | 2;
  /** Messages of one line have the same publisher, topic and quality of service, so they keep their order. */
  readonly line: string;
  /** It must arrive. */
  readonly isPromised: boolean;
}

/** What is promised besides the arrival. */
export interface DeliveryPromise {
  readonly isOnce: boolean;
  readonly isOrdered: boolean;
}

/** Compares what a receiver got with what was sent to it, both in their order. Returns one sentence for each broken promise. */
export function findDeliveryFaults(
  receiver: string,
  sent: readonly SentMessage[],
  got: readonly string[],
  promise: DeliveryPromise,
): string[] {
  const known = new Set(sent.map(({ payload }) => payload));
  const faults = got
    .filter((payload) => !known.has(payload))
    .map((payload) => `${receiver} got ${payload}, which was not for it`);
  const lastOfLine = new Map<string, number>();
  for (const { payload, qos, line, isPromised } of sent) {
    const at = got.indexOf(payload);
    if (at < 0) {
      if (isPromised) faults.push(`${receiver} did not get ${payload}`);
      continue;
    }
    if (promise.isOnce && qos === 2 && got.lastIndexOf(payload) !== at) faults.push(`${receiver} got ${payload} twice`);
    if (promise.isOrdered && at < (lastOfLine.get(line) ?? 0)) faults.push(`${receiver} got ${payload} too early`);
    lastOfLine.set(line, at);
  }
  return faults;
}

/** Judges what a subscriber that comes last gets of one retained topic. `isWhole` is false after a partition. */
export function findRetainedFaults(sent: readonly SentMessage[], got: readonly string[], isWhole: boolean): string[] {
  if (got.length === 0) return sent.some(({ isPromised }) => isPromised) ? ['the retained message is lost'] : [];
  // A repetition at QoS 1 may bring an older message back.
  const kept = sent.find(({ payload, qos }) => payload === got.at(-1) && qos === 2);
  if (!isWhole || kept === undefined || sent.findLast(({ line }) => line === kept.line) === kept) return [];
  return [`${kept.payload} is retained, and not the last`];
}

/**
 * Judges the live messages of a device that says `online N` on its connection N, whose will is `offline N`. A will must come before anything of a later
 * connection. `admitted` has the connections that got a CONNACK: any other one may have reached the broker after a later one.
 */
export function findWillFaults(got: readonly string[], admitted: ReadonlySet<number>): string[] {
  let latest = 0;
  return got.flatMap((payload) => {
    const [state, text] = payload.split(' ');
    const number = Number(text);
    if (state === 'online') latest = Math.max(latest, number);
    const isLate = state === 'offline' && number < latest && admitted.has(number);
    return isLate ? [`the will of connection ${number} came after a message of connection ${latest}`] : [];
  });
}

/** The clients at the end of a run. */
export interface ClientsAtEnd {
  /** Clients that share one id. */
  readonly twins: readonly { readonly state: string }[];
  /** Clients with a persistent session. */
  readonly roamers: readonly { readonly clientId: string; readonly newSessionCount: number }[];
  /** Each has the name of its node as its will. */
  readonly devices: readonly { readonly node: string; readonly state: string }[];
  /** The wills that were published. */
  readonly wills: readonly string[];
}

/** One id has one connection, a session stays, and a will comes once for a client that has gone. A partition ends some of these promises. */
export function findClientFaults({ twins, roamers, devices, wills }: ClientsAtEnd, isWhole: boolean): string[] {
  const faults = devices.flatMap(({ node, state }) => {
    const count = wills.filter((payload) => payload === node).length;
    const isRight = state === 'connected' ? count === 0 : count === 1 || !isWhole;
    return isRight ? [] : [`the device on ${node} is ${state}, and its will came ${count} times`];
  });
  if (twins.every(({ state }) => state === 'connected')) faults.push('two clients with one id are connected');
  for (const { clientId, newSessionCount } of roamers) {
    if (isWhole && newSessionCount > 1) faults.push(`${clientId} lost its session`);
  }
  return faults;
}
