/** `npm run bench -- wanted-state [COUNT]`: one label brings the devices of three simulated nodes to a desired value. */
import assert from 'node:assert/strict';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { converge } from './converge.ts';

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;
const count = Number(process.argv.slice(2).find((word) => !word.startsWith('--')) ?? 100_000);
const bytes = { before: 0, during: 0, after: 0 };
let seconds = 0;

const result = await converge(count, 1024, (phase) => {
  // A collection takes about a second.
  if (phase === 'during' && (seconds += 1) % 8 !== 2) return;
  collect();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  bytes[phase] = Math.max(bytes[phase], heapUsed + arrayBuffers);
});
assert.equal(result.inSync, count);
const [peakMiB, keptMiB] = [bytes.during, bytes.after].map((one) =>
  Math.round(Math.max(0, one - bytes.before) / 2 ** 20),
);
const text =
  `${count} devices in sync after ${result.convergedMs} ms of simulated time, with ${result.writes} writes, at most ${result.openMax} at once\n` +
  `in the memory of a node: at most ${result.waitingMax} devices, and ${result.waitingAtEnd} at the end\n` +
  `more memory of all three nodes, with the reported values and logs: at most ${peakMiB} MiB, and ${keptMiB} MiB at the end\n` +
  `callbacks in a quiet minute: ${result.quietCallbacks.join(' before, ')} after`;
const row = {
  name: `${count} devices`,
  'simulated ms until in sync': result.convergedMs,
  writes: result.writes,
  'most writes at once': result.openMax,
  'most devices in memory': result.waitingMax,
  'in memory at the end': result.waitingAtEnd,
  'more MiB, peak': peakMiB,
  'more MiB, end': keptMiB,
  'callbacks in a quiet minute, before': result.quietCallbacks[0],
  'callbacks in a quiet minute, after': result.quietCallbacks[1],
};
console.log(process.argv.includes('--json') ? JSON.stringify(row) : text);
