import type { Payer } from '../../cluster/access/machine/quotas.ts';
import type { Usage } from '../../cluster/access/usage.ts';
import type { Clock } from '../../base/clock.ts';
import { createSerializer } from '../../base/time/serializer.ts';
import { sleep } from '../../base/time/waiting.ts';
import type { LogBatch } from '../../io/storage/log.ts';
import { RecordCursor } from '../../io/storage/machine/record-cursor.ts';
import { cutBatch, type Transfer } from '../../state/streams/api/engine.ts';

/**
 * Splits a transfer (a range of stream records that an edge has sent to its hub) into smaller ones, and yields each
 * when the rate limit allows it to be stored.
 */
export type RecordThrottle = (transfer: Transfer) => AsyncIterable<Transfer>;

/**
 * Throttles the stream records that one edge sends to its hub, so that they stay within its quota of messages per
 * second. Records are delayed and never refused. Returns `undefined` for an edge without such a quota.
 *
 * The quota is a token bucket that holds one second's worth. The edge's live events use the same bucket, and are
 * dropped if it is empty. So records take their tokens in small steps, and always leave half of the bucket for events.
 */
export function createRecordThrottle(usage: Usage, edge: Payer, clock: Clock): RecordThrottle | undefined {
  const perSecond = edge.quotas.messagesPerSecondMax;
  if (perSecond === undefined) return undefined;
  const serialize = createSerializer();
  const chargeQuota = async (count: number): Promise<void> => {
    // Wait until the bucket would still be half full after these records.
    const waitMs = usage.findWaitMs(edge, Math.min(perSecond, count + perSecond / 2));
    if (waitMs > 0) await sleep(clock, waitMs);
    usage.spendMessage(edge, count);
  };
  return async function* (transfer) {
    for (const [step, count] of cutTransfer(transfer, Math.ceil(perSecond / 4))) {
      await serialize(() => chargeQuota(count));
      yield step;
    }
  };
}

/**
 * Splits a transfer into consecutive ones of at most `countMax` records and gaps. Each is yielded with that number,
 * which is at least 1.
 */
function* cutTransfer(transfer: Transfer, countMax: number): Generator<readonly [Transfer, number]> {
  let { from } = transfer;
  let batches: LogBatch[] = [];
  let count = 0;
  for (const whole of transfer.batches) {
    for (const batch of whole.kind === 'gap' ? [whole] : cutBatch(whole, Infinity, countMax)) {
      const batchCount = countRecords(batch);
      const next = batches.at(-1)?.next;
      if (next !== undefined && count + batchCount > countMax) {
        yield [{ ...transfer, from, next, batches }, count];
        [from, batches, count] = [next, [], 0];
      }
      batches.push(batch);
      count += batchCount;
    }
  }
  yield [{ ...transfer, from, batches }, Math.max(1, count)];
}

/** Counts by iterating, because the `count` of a batch includes the records that were removed from it. */
function countRecords(batch: LogBatch): number {
  if (batch.kind === 'gap') return 1;
  const cursor = new RecordCursor();
  cursor.open(batch);
  let count = 0;
  while (cursor.move()) count += 1;
  return Math.max(1, count);
}
