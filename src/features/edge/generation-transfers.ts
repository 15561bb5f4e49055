/**
 * Helpers for copying the log of one stream (the source) into another stream (the target) without duplicates or gaps.
 *
 * A source can lose its newest records in a crash, and then gives their sequences to new ones. So a log begins a new
 * generation each time it is opened, and the target stores a position for each generation: the first sequence that it
 * is missing. Sequences start at 1, so the position of an unknown generation is 1.
 *
 * A `Transfer` is a chunk of records of one generation, ready to be appended to the target. Its field `log` has the id
 * of the generation. The target accepts it if its position is at least `from`, and then advances to `next`.
 */
import { must } from '../../base/assert.ts';
import { ClusterError } from '../../base/errors.ts';
import type { LogBatch } from '../../io/storage/log.ts';
import { sliceRecords } from '../../io/storage/machine/record-cursor.ts';
import type { Chunk, ChunkSource, LogGeneration, Transfer } from '../../state/streams/api/engine.ts';

/**
 * Finds the first sequence of a source log that the target stream is missing. `fetchPosition` returns the target's
 * position in one generation. Generations are copied in order, so the newest one that the target knows decides.
 */
export async function findPosition(
  generations: readonly LogGeneration[],
  fetchPosition: (generation: string) => Promise<number>,
): Promise<number> {
  let end = Number.POSITIVE_INFINITY;
  for (const { id, first } of generations.toReversed()) {
    const position = await fetchPosition(id);
    // The position can be beyond the end of its generation, if the source has lost records that were already copied.
    // The next generation has reused those sequences, so continue at its start.
    if (position !== 1) return Math.min(position, end);
    end = first;
  }
  return 1;
}

/** Returns the sequence after the last record of a generation, or `Infinity` for the newest. */
export function endOfGeneration(generations: readonly LogGeneration[], id: string): number {
  return (
    generations[generations.findIndex((generation) => generation.id === id) + 1]?.first ?? Number.POSITIVE_INFINITY
  );
}

/** Returns the generation to which a sequence belongs. Sequences before the oldest generation belong to the oldest. */
export function generationAt(generations: readonly LogGeneration[], sequence: number): LogGeneration {
  return must(generations.findLast(({ first }) => first <= sequence) ?? generations[0], 'a life');
}

/** Creates an empty transfer that advances the target's position in a generation to `next`. It is always accepted. */
export function skipTo(generation: string, next: number): Transfer {
  return { log: generation, from: 1, batches: [], next };
}

/**
 * Yields the chunks of a source from a position on as transfers. Chunks are split at generation boundaries, and each
 * transfer has the id of its generation.
 */
export async function* readTransfers(
  source: ChunkSource,
  generations: readonly LogGeneration[],
  position: number,
): AsyncGenerator<Transfer, undefined> {
  let generation = generationAt(generations, position);
  let end = endOfGeneration(generations, generation.id);
  let from = position;
  // A generation that is new to the target has the position 1, so advance it to the generation's first sequence.
  if (from > 1 && from === generation.first) yield skipTo(generation.id, from);
  for (let chunk = await source.next(); chunk !== undefined; chunk = await source.next()) {
    while (chunk.next > end) {
      if (from < end) yield { log: generation.id, from, ...cutChunk(chunk, from, end) };
      from = end;
      generation = generationAt(generations, from);
      end = endOfGeneration(generations, generation.id);
      yield skipTo(generation.id, from);
    }
    yield { log: generation.id, from, ...cutChunk(chunk, from, chunk.next) };
    from = chunk.next;
  }
  return undefined;
}

/**
 * Creates the error for a target that has records that its source does not know. Retrying cannot determine which
 * records are new.
 */
export function createAheadOfSourceError(source: string, next: number, position: number): ClusterError {
  const detail = `${source} was collected up to ${position}, and should be at ${next} at most`;
  return new ClusterError('damaged', `${detail}: it was set back or cloned, and gives sequences twice`);
}

function cutChunk({ batches }: Chunk, from: number, next: number): Chunk {
  const inside = batches.filter((batch) => batch.next > from && batch.first < next);
  return { batches: inside.map((batch) => cutBatch(batch, from, next)), next };
}

function cutBatch(batch: LogBatch, from: number, end: number): LogBatch {
  const [first, next] = [Math.max(batch.first, from), Math.min(batch.next, end)];
  if (first === batch.first && next === batch.next) return batch;
  if (batch.kind === 'gap') return { ...batch, first, next };
  const body = sliceRecords(batch.body, first - batch.first, next - batch.first);
  return { ...batch, first, next, count: next - first, body };
}
