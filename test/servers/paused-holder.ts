/** Holds a lock and an ephemeral key, and stops its own process. After SIGCONT it reports what is left. */
import { filter, firstValueFrom } from 'rxjs';
import type * as scalebus from '../../src/index.ts';
import { readField } from '../../src/base/errors.ts';
import { retryUntilAborted } from '../../src/state/registry/client/retry-until-aborted.ts';

const [file = '', builtEntryUrl = ''] = process.argv.slice(2);
const { createNode, readRegistryConfig } = (await import(builtEntryUrl)) as typeof scalebus;
const options = await readRegistryConfig(file);
const node = createNode({ name: 'paused', port: 0, seeds: [], logger: false, registry: options });
await node.start();
const { registry } = node;
const patiently = <T>(call: () => Promise<T>): Promise<T> =>
  retryUntilAborted(node.parts.clock, AbortSignal.timeout(60_000), call);
await patiently(() => registry.put('/workers/paused', 'here', { ephemeral: true }));
const lock = await registry.lock('job');
await new Promise((resolve) => process.send?.(lock.token, resolve));

process.kill(process.pid, 'SIGSTOP');

const { isHeld } = lock;
await firstValueFrom(registry.state$.pipe(filter((state) => state === 'lost')));
const write = await patiently(() => registry.put('/guarded', 'late', { lock })).catch((error: unknown) =>
  readField(error, 'code'),
);
process.send?.({ isHeld, write });
process.once('disconnect', () => void node.stop());
