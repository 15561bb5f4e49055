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
