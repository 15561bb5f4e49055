import type { Payer } from '../../cluster/access/machine/quotas.js';
import type { Usage } from '../../cluster/access/usage.js';
import type { Clock } from '../../base/clock.js';
import { createSerializer } from '../../base/time/serializer.js';
import { sleep } from '../../base/time/waiting.js';
import type { LogBatch } from '../../io/storage/log.js';
import { RecordCursor } from '../../io/storage/machine/record-cursor.js';
import { cutBatch, type Transfer } from '../../state/streams/api/engine.js';

/**
 * Splits a transfer (a range of stream records that an edge has sent to its hub) into smaller ones, and yields each
 * when the rate limit allows it to be stored.
 */
export type RecordThrottle = (transfer: Transfer) => AsyncIterable<Transfer>;

/**
 * Throttles all records of one edge to its rate quota, without refusing any. Live events share the quota and cannot
 * wait, so records are taken in small steps that leave half of the burst free. `payer` is the edge, as the party whose
 * quota is charged. Returns `undefined` for an edge without a rate quota.
 */
export function createRecordThrottle(usage: Usage, payer: Payer, clock: Clock): RecordThrottle | undefined {
  const perSecond = payer.quotas.messagesPerSecondMax;
  if (perSecond === undefined) return undefined;
  const serialize = createSerializer();
  const chargeQuota = async (count: number): Promise<void> => {
    // The burst is one second of quota. Wait until half of it would remain after these records.
    const waitMs = usage.findWaitMs(payer, Math.min(perSecond, count + perSecond / 2));
    if (waitMs > 0) await sleep(clock, waitMs);
    usage.spendMessage(payer, count);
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
