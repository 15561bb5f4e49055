/**
 * The option for a real node whose seed is running. By default it waits 300 ms and then starts alone, which one pause of a busy machine causes.
 * The wait ends with the answer of the seed, so it makes no test slower.
 */
export const joinTimeoutMs = 20_000;
