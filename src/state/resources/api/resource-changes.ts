import { call } from '../../../cluster/rpc/contract.js';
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

/** Writes documents as one commit. */
export const apply = defineWire(resourceService, 'apply', call<readonly ResourceSource[], ResourceCommit>());

/** Says what documents would change. */
export const diff = defineWire(
  resourceService,
  'diff',
  call<readonly ResourceSource[], readonly ResourceDifference[]>(idempotent),
);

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
