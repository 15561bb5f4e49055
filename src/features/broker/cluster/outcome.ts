import { codes } from '../../../io/mqtt/machine/reason-codes.js';

/** The reason code for the acknowledgement of a message, now or later. It never rejects. `codes.busy`: the message is not safe, so the client must send it again. */
export type Outcome = number | Promise<number>;

/** The outcome of a message that goes two ways. `comesAgain`: after `busy` its sender repeats it, so `busy` on the left way does not wait for the right one. */
export function joinOutcomes(left: Outcome, right: Outcome, comesAgain = false): Outcome {
  if (right === codes.noSubscribers) return left;
  if (left === codes.noSubscribers) return right;
  return typeof left === 'number' && typeof right === 'number'
    ? joinCodes(left, right)
    : joinLater(left, right, comesAgain);
}

async function joinLater(left: Outcome, right: Outcome, comesAgain: boolean): Promise<number> {
  const first = await left;
  return comesAgain && first === codes.busy ? first : joinCodes(first, await right);
}

function joinCodes(left: number, right: number): number {
  if (left === codes.busy || right === codes.busy) return codes.busy;
  return left >= 0x80 || right >= 0x80 ? Math.max(left, right) : Math.min(left, right);
}
