/** One run of the bench `devices`, in a process of its own. It prints its result as JSON. */
import { Routes } from '../../src/cluster/bus/cluster/routes.ts';
import { loseNode, type LostNodeResult } from './lose-node.ts';

/** What one run has measured. */
export interface DevicesRun extends LostNodeResult {
  readonly callbacks: number;
  /** Bytes of all interest rows, those of responders among them, that the nodes got from each other. */
  readonly rowBytes: number;
  /** The callbacks above 1 ms. */
  readonly slow: readonly Callback[];
}

/** One callback of a node. */
export interface Callback {
  readonly number: number;
  readonly phase: string;
  readonly fromMs: number;
  readonly toMs: number;
  readonly cpuMs: number;
}

const slow: Callback[] = [];
let callbacks = 0;
let rowBytes = 0;
let last: { readonly atMs: number; readonly usedMs: number } | undefined;

const set = Reflect.get(Routes.prototype, 'set');
Routes.prototype.set = function countRow(peer, key, value) {
  rowBytes += key.length + value.length;
  return set.call(this, peer, key, value);
};

const result = await loseNode(Number(process.argv[2]), 1024, (phase) => {
  const { user, system } = process.cpuUsage();
  const now = { atMs: Number(process.hrtime.bigint()) / 1e6, usedMs: (user + system) / 1000 };
  last ??= now;
  const cpuMs = now.usedMs - last.usedMs;
  if (cpuMs > 1) slow.push({ number: callbacks, phase, fromMs: last.atMs, toMs: now.atMs, cpuMs });
  callbacks += 1;
  last = now;
});
process.stdout.write(JSON.stringify({ ...result, callbacks, rowBytes, slow } satisfies DevicesRun));
