import assert from 'node:assert/strict';
import { setImmediate as realTurn } from 'node:timers/promises';
import type { Simulator } from '../src/testing/simulator.ts';

const patienceMs = 120_000;

/**
 * Like `settle`, for work that imports modules. Even a loaded module is imported in real time. Simulated time stands still meanwhile,
 * so that a busy machine gives the same run as an idle one.
 */
export async function settleLoading<T>(simulator: Simulator, work: Promise<T>): Promise<T> {
  const state = { isSettled: false };
  void Promise.allSettled([work]).then(() => (state.isSettled = true));
  for (let passedMs = 0; !state.isSettled; passedMs += 1) {
    assert.ok(passedMs < patienceMs, `the work has not ended within ${patienceMs} ms of simulated time`);
    do await realTurn();
    while (isLoading());
    await simulator.runAsync(1);
  }
  return work;
}

/** The port to the thread of the module hooks is active only while an import waits for them. */
function isLoading(): boolean {
  return process.getActiveResourcesInfo().some((kind) => kind === 'MessagePort' || kind.startsWith('FSReq'));
}
