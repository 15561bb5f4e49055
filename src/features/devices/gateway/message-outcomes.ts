import type { DecodedItem, MessageOutcome, TransportMessage } from '../api/device.js';

/** What happens to a message, now or later. */
export type Outcome = MessageOutcome | Promise<MessageOutcome>;

/** Whether an item of a frame is left out, after this outcome of the items before it. */
export function isSkippedAfter(outcome: MessageOutcome, { kind }: DecodedItem): boolean {
  return kind === 'send' ? outcome !== 'taken' : kind === 'more' && outcome === 'not-authorized';
}

function combine(before: MessageOutcome, next: MessageOutcome): MessageOutcome {
  if (next === 'retry') return next;
  return before !== 'taken' || next === 'no-subscribers' ? before : next;
}

/** The outcome of a frame with one more item. */
export function combineLater(before: Outcome, next: Outcome): Outcome {
  if (typeof before === 'string' && typeof next === 'string') return combine(before, next);
  return Promise.all([before, next]).then((both) => combine(...both));
}

/** Adds an answer of the protocol to the response of a request. */
export function addToResponse(response: NonNullable<TransportMessage['response']>, answer: TransportMessage): void {
  const { body } = response;
  response.body = body === undefined ? answer.payload : Uint8Array.from([...body, ...answer.payload]);
  response.isBytes = answer.isBytes;
  response.fileBytes = answer.fileBytes;
}
