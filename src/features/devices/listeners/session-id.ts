import { must } from '../../../base/assert.ts';
import { hashText } from '../../../base/hash.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';
import { registry as registryFeature } from '../../../state/registry/feature.ts';
import type { ListenerPlan } from './listener-plan.ts';

/** Registry key with a random string, which distinguishes the listeners of this cluster from those of others. */
const saltPath = '/scalebus/listener-salt';

/**
 * Returns the client id under which a listener keeps its session at an MQTT broker, or `undefined` if it keeps none.
 * `name` is that of its resource. Rejects if the registry is unavailable, so that a node that is cut off does not take
 * the session back from its successor.
 */
export async function findSessionId(
  node: HostNode,
  { options, protocol }: ListenerPlan,
  name: string | undefined,
): Promise<string | undefined> {
  const { clientId, share, user, filters = protocol.filters } = options;
  // With a shared subscription, several nodes connect, and each needs its own client id.
  if (clientId !== undefined) return share === undefined ? clientId : `${clientId}-${node.name}`;
  // Sparkplug forbids a session for a primary host. In a shared subscription, the session of a node that is down would
  // attract messages that the other nodes can take.
  if (protocol.hostState !== undefined || share !== undefined) return undefined;
  // A listener of a program belongs to its node, which has a lasting identity only with a data directory.
  if (name === undefined && node.parts.storage === undefined) return undefined;
  // A session keeps its old subscriptions, so other filters need another one.
  const identity = JSON.stringify([name ?? [node.name, protocol.name, user], filters?.toSorted()]);
  const salt = await readSalt(node);
  // Brokers need to accept only 23 letters and digits, and the reader of retained messages appends one.
  return `scalebus${[hashText(salt + identity), hashText(identity + salt)].map((hash) => hash.toString(36)).join('')}`;
}

async function readSalt(node: HostNode): Promise<string> {
  const registry = hostOf(node).api(registryFeature);
  const stored = await registry.get(saltPath);
  if (stored !== undefined) return stored.value;
  const value = Array.from({ length: 2 }, () => node.parts.random.below(2 ** 32).toString(36)).join('');
  // If another node is first, this commit fails, and its value counts.
  await registry.commit({
    conditions: [{ path: saltPath, revision: 0 }],
    writes: [{ type: 'put', path: saltPath, value }],
  });
  return must(await registry.get(saltPath), 'the salt of the listeners').value;
}
