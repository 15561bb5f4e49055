/** How far a work on many items is. */
export interface Progress<Item> {
  readonly done: number;
  readonly failures: readonly { readonly item: Item; readonly why: string }[];
  /** `gave-up`: too many items in a row have failed. */
  readonly state: 'running' | 'ended' | 'stopped' | 'gave-up';
}

/** A browser has six connections to a server, and the page needs some for its other requests. */
const atOnce = 4;
/** Failures in a row that end a work. */
export const failuresInRowMax = 100;

/** Works on each item, a few at a time. After a stop it waits for those that have begun, so the result is exact. It never rejects. */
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
  const rest = items.values();
  const failures: { item: Item; why: string }[] = [];
  let [done, inRow, hasGivenUp] = [0, 0, false];
  const run = async (): Promise<void> => {
    for (const item of rest) {
      if (signal.aborted || hasGivenUp) return;
      try {
        await work(item);
        done += 1;
        inRow = 0;
      } catch (error) {
        failures.push({ item, why: error instanceof Error ? error.message : String(error) });
        inRow += 1;
        hasGivenUp ||= givesUp && inRow >= failuresInRowMax;
      }
      onProgress?.({ done, failures, state: 'running' });
    }
  };
  await Promise.all(Array.from({ length: atOnce }, run));
  if (done + failures.length === items.length) return { done, failures, state: 'ended' };
  return { done, failures, state: signal.aborted ? 'stopped' : 'gave-up' };
}
