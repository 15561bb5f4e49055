/** Signals to servers, for benches and tests. */
import { readdirSync, readFileSync } from 'node:fs';

const stopMsMax = 30_000;
const neverChanged = new Int32Array(new SharedArrayBuffer(4));

/**
 * Returns false if the process has ended. After SIGSTOP it returns only when all threads stand still: the system gives the
 * signal to one thread, and on a busy machine the others can answer many requests before that one runs and stops them.
 */
export function sendSignal(pid: number, signal: NodeJS.Signals): boolean {
  if (unlessGone(() => process.kill(pid, signal)) === undefined) return false;
  if (signal !== 'SIGSTOP') return true;
  const endMs = performance.now() + stopMsMax;
  while (hasRunningThread(pid)) {
    if (performance.now() > endMs) throw new Error(`process ${pid} still runs ${stopMsMax} ms after SIGSTOP`);
    Atomics.wait(neverChanged, 0, 0, 1);
  }
  return true;
}

function hasRunningThread(pid: number): boolean {
  const threads = unlessGone(() => readdirSync(`/proc/${pid}/task`)) ?? [];
  return threads.some((id) =>
    /^State:\t[RSD]/m.test(unlessGone(() => readFileSync(`/proc/${pid}/task/${id}/status`, 'utf8')) ?? ''),
  );
}

function unlessGone<Value>(use: () => Value): Value | undefined {
  try {
    return use();
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ESRCH' || code === 'ENOENT') return undefined;
    throw error;
  }
}
