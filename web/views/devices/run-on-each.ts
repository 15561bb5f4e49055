/** Progress of `runOnEach`. `done` counts the items that succeeded. */
export interface Progress<Item> {
  readonly done: number;
  readonly failures: readonly { readonly item: Item; readonly why: string }[];
  /** `stopped` means aborted by the signal. `gave-up` means that too many consecutive items failed. */
  readonly state: 'running' | 'ended' | 'stopped' | 'gave-up';
}

/**
 * Number of items processed concurrently. A browser opens six connections to a server, and the page needs some for its
 * other requests.
 */
const concurrency = 4;
/** Number of consecutive failures after which `runOnEach` stops, unless `givesUp` is false. */
export const failuresInRowMax = 100;

/**
 * Runs `work` on each item with limited concurrency. After an abort it waits for the items in flight, so the result is
 * exact. Never rejects.
 */
export async function runOnEach<Item>(
  items: readonly Item[],
  work: (item: Item) => Promise<unknown>,
  {
    signal,
    onProgress,
    givesUp = true,
  }: {
    readonly signal: AbortSignal;
    readonly onProgress?: (progress: Progress<Item>) => void;
    readonly givesUp?: boolean;
  },
): Promise<Progress<Item>> {
  // All workers share this iterator, so each item is processed once.
  const remainingItems = items.values();
  const failures: { item: Item; why: string }[] = [];
  let [done, failuresInRow, hasGivenUp] = [0, 0, false];
  const runWorker = async (): Promise<void> => {
    for (const item of remainingItems) {
      if (signal.aborted || hasGivenUp) return;
      try {
        await work(item);
        done += 1;
        failuresInRow = 0;
      } catch (error) {
        failures.push({ item, why: error instanceof Error ? error.message : String(error) });
        failuresInRow += 1;
        hasGivenUp ||= givesUp && failuresInRow >= failuresInRowMax;
      }
      onProgress?.({ done, failures, state: 'running' });
    }
  };
  await Promise.all(Array.from({ length: concurrency }, runWorker));
  if (done + failures.length === items.length) return { done, failures, state: 'ended' };
  return { done, failures, state: signal.aborted ? 'stopped' : 'gave-up' };
}
