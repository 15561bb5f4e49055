import type { ServiceInstance } from '../../../cluster/rpc/api.js';
import { call } from '../../../cluster/rpc/contract.js';
import { ClusterError } from '../../../core/errors.js';
import { ask } from '../../../host/operations/ask-nodes.js';
import type { Asker, OperationRequest } from '../../../host/operations/operation-request.js';
import { defineWire, idempotent, type Wire, type WireInput, type WireOutput } from '../../../host/operations/wire.js';
import type { ResourceCommit, ResourceDifference, ResourceSource } from '../api.js';
import { noRegistryText } from '../node-resources.js';

/** The service of each node that runs resources. A node that has just started is still loading it. */
export const resourceService = {
  name: 'scalebus.resources',
  version: '1.0.0',
  absent: { code: 'not-found', text: noRegistryText, waitMs: 2000 },
} as const;

/** The tag of an instance that reads variables in secrets. Older nodes lack it. */
export const variablesTag = 'reads-variables';

/** Writes documents as one commit. */
export const apply = {
  ...defineWire(resourceService, 'apply', call<readonly ResourceSource[], ResourceCommit>()),
  findAble,
};

/** Says what documents would change. */
export const diff = {
  ...defineWire(resourceService, 'diff', call<readonly ResourceSource[], readonly ResourceDifference[]>(idempotent)),
  findAble,
};

/** An older node would store a placeholder as the secret itself, and send it to the server. */
async function findAble(
  sources: readonly ResourceSource[],
  instances: () => Promise<readonly ServiceInstance[]>,
): Promise<readonly string[] | undefined> {
  if (!sources.some(({ text }) => /\$\{|BROKER_/.test(text))) return undefined;
  const all = await instances();
  const able = all.filter(({ tags }) => variablesTag in tags).map(({ node }) => node);
  if (able.length === all.length) return undefined;
  const secret = await (await import('./variable-secrets.js')).findVariableSecret(sources);
  if (secret === undefined) return undefined;
  if (able.length > 0) return able;
  const todo = 'upgrade the nodes first, or give the secret by !file';
  throw new ClusterError('incompatible', `${secret} has a placeholder, and no node reads variables yet; ${todo}`);
}

/** The documents of a request. The history shows the name of the file, so it names the user. */
export function toSources({ text }: { readonly text: string }, { name }: Asker): readonly ResourceSource[] {
  return [{ file: `console (${name})`, text }];
}

/** Changes resources. The call is not cancelled with its request, so that the audit log gets the result. */
export function commit<W extends Wire>(
  { node }: OperationRequest,
  wire: W,
  input: WireInput<W>,
): Promise<WireOutput<W>> {
  return ask(node.rpc, wire, input, { timeoutMs: 30_000 });
}
