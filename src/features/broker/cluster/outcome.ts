import { codes } from '../../../io/mqtt/machine/reason-codes.ts';

/**
 * The reason code for the acknowledgement of a message, or a promise of it that never rejects. `codes.busy` means that
 * the message is not safely stored, so the client must resend it.
 */
export type Outcome = number | Promise<number>;

/**
 * Combines the outcomes of two destinations of a message. With `senderRetries`, the sender resends after `busy`, so a
 * `busy` on the left does not wait for the right.
 */
export function joinOutcomes(left: Outcome, right: Outcome, senderRetries = false): Outcome {
  if (right === codes.noSubscribers) return left;
  if (left === codes.noSubscribers) return right;
  return typeof left === 'number' && typeof right === 'number'
    ? joinCodes(left, right)
    : joinLater(left, right, senderRetries);
}

async function joinLater(left: Outcome, right: Outcome, senderRetries: boolean): Promise<number> {
  const first = await left;
  return senderRetries && first === codes.busy ? first : joinCodes(first, await right);
}

/** `busy` wins, then a refusal (0x80 and above), then `success`, and last `noSubscribers`. */
function joinCodes(left: number, right: number): number {
  if (left === codes.busy || right === codes.busy) return codes.busy;
  return left >= 0x80 || right >= 0x80 ? Math.max(left, right) : Math.min(left, right);
}
