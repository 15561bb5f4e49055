import type { fetchV12, RecordsBatch } from '@platformatic/kafka';

const transactionalFlag = 0x10;
const controlFlag = 0x20;

/** The batches of a fetch without the markers of transactions and without aborted transactions. */
export function committedBatches({
  records = [],
  abortedTransactions,
}: fetchV12.FetchResponsePartition): RecordsBatch[] {
  const ahead = abortedTransactions.toSorted((one, other) => Number(other.firstOffset - one.firstOffset));
  const aborting = new Set<bigint>();
  return records.filter(({ attributes, producerId, firstOffset, lastOffsetDelta }) => {
    const lastOffset = firstOffset + BigInt(lastOffsetDelta);
    for (let next = ahead.at(-1); next !== undefined && next.firstOffset <= lastOffset; next = ahead.at(-1)) {
      aborting.add(next.producerId);
      ahead.pop();
    }
    if ((attributes & controlFlag) === 0) return (attributes & transactionalFlag) === 0 || !aborting.has(producerId);
    aborting.delete(producerId);
    return false;
  });
}
