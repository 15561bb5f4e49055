import type { ServiceInstance } from '../../../cluster/rpc/api.js';
import { call } from '../../../cluster/rpc/contract.js';
import { isRecord } from '../../../config/faults.js';
import { map, text } from '../../../config/kinds.js';
import { ClusterError, readField } from '../../../base/errors.js';
import { byMethod, byTag, findCapable, findLacking } from '../../../host/capabilities.js';
import { ask } from '../../../host/operations/ask-nodes.js';
import { optional } from '../../../host/operations/inputs.js';
import type { Asker, OperationRequest } from '../../../host/operations/operation-request.js';
import { defineWire, idempotent, type Wire, type WireInput, type WireOutput } from '../../../host/operations/wire.js';
import type { ConnectionTest } from '../../../host/resource-kind.js';
import type { CommitOptions, ResourceCommit, ResourceDifference, ResourceInfo, ResourceSource } from '../api.js';
import { noRegistryText } from '../node-resources.js';

/** The service of each node that runs resources. A node that has just started is still loading it. */
export const resourceService = {
  name: 'scalebus.resources',
  version: '1.0.0',
  absent: { code: 'not-found', text: noRegistryText, waitMs: 2000 },
} as const;

/** The tag of an instance that reads variables in secrets. Older nodes lack it. */
export const variablesTag = 'reads-variables';

/** The tag of an instance that compares `before` of a source. Older nodes lack it. */
export const beforeTag = 'compares-before';

/** The tag of an instance that keeps grace periods, and knows `CommitOptions`. Older nodes lack it. */
export const gracesTag = 'keeps-graces';

/** The input of an operation that applies a text only to the resources that its author has seen. */
export const beforeInput = optional(
  'by kind/name, the text that a resource must still have, as diff shows it; an empty one must not exist',
  map(text({ least: 0 }), { most: 10_000 }),
);

/** The header with the login that makes a change and has not confirmed it. An older node ignores it, and asks for no confirmation. */
export const authorHeader = 'scalebus-author';

/** A command with a login says so that it confirms a change which leaves no administrator. Only the console reads `yes`. */
export type Confirmable<Input> = Input & CommitOptions & { readonly yes?: boolean };

/** The options that are switched on in the input of a commit. Each source of an `apply` carries them. */
export function readCommitOptions(input: unknown): CommitOptions {
  const isOn = (name: keyof CommitOptions): boolean => [input].flat().some((one) => readField(one, name) === true);
  return { ...(isOn('dryRun') && { dryRun: true }), ...(isOn('purge') && { purge: true }) };
}

/** An older node would commit a dry run, also one whose console only relays it. */
export async function findAbleToCommit(input: unknown, instances: Instances): Promise<readonly string[] | undefined> {
  if (Object.keys(readCommitOptions(input)).length === 0) return undefined;
  const all = await instances();
  if (all.length > 0 && findLacking(all, byTag(gracesTag)).length === 0) return all.map(({ node }) => node);
  throw new ClusterError('incompatible', 'a dry run or a purge needs this release on all nodes: upgrade them first', {
    ran: false,
  });
}

/** The resources to delete, each as `kind/name`. */
export type Deletion = readonly string[] | Confirmable<{ readonly ids: readonly string[] }>;

/** The ids of either form. */
export function toIds(deletion: Deletion): readonly string[] {
  return hasIds(deletion) ? deletion.ids : deletion;
}

function hasIds(deletion: Deletion): deletion is Exclude<Deletion, readonly string[]> {
  return isRecord(deletion) && 'ids' in deletion;
}

/** These ids with the options of `input`. Without options it is the form that all releases read. */
export function toDeletion(ids: readonly string[], input: unknown): Deletion {
  const options = readCommitOptions(input);
  return Object.keys(options).length === 0 ? ids : { ids, ...options };
}

/** Lists the resources. */
export const get = defineWire(
  resourceService,
  'get',
  call<{ readonly filter?: string }, readonly ResourceInfo[]>(idempotent),
);

/** Writes documents as one commit. */
export const apply = {
  ...defineWire(resourceService, 'apply', call<readonly Confirmable<ResourceSource>[], ResourceCommit>()),
  findAble: findAbleToApply,
};

/** Says what documents would change. */
export const diff = {
  ...defineWire(resourceService, 'diff', call<readonly ResourceSource[], readonly ResourceDifference[]>(idempotent)),
  findAble,
};

/** Tries the servers of the bridges among some documents, and changes nothing. */
export const test = {
  ...defineWire(resourceService, 'test', call<readonly ResourceSource[], readonly ConnectionTest[]>()),
  findAble: async (_sources: unknown, instances: Instances): Promise<readonly string[]> =>
    requireNodes(findCapable(await instances(), byMethod('test')), 'test a connection'),
};

type Instances = () => Promise<readonly ServiceInstance[]>;

function requireNodes(able: readonly string[], deed: string): readonly string[] {
  if (able.length > 0) return able;
  throw new ClusterError('incompatible', `no node can ${deed} yet: upgrade the nodes first`, { ran: false });
}

/** An older node would ignore `before`. A node that compares it also reads variables. */
async function findAbleToApply(
  sources: readonly ResourceSource[],
  instances: Instances,
): Promise<readonly string[] | undefined> {
  const able = await findAbleToCommit(sources, instances);
  if (able !== undefined) return able;
  if (sources.every(({ before }) => before === undefined)) return findAble(sources, instances);
  const all = await instances();
  if (findLacking(all, byTag(beforeTag)).length === 0) return undefined;
  return requireNodes(findCapable(all, byTag(beforeTag)), 'check that a resource is unchanged');
}

/** An older node would store a placeholder as the secret itself, and send it to the server. */
async function findAble(
  sources: readonly ResourceSource[],
  instances: Instances,
): Promise<readonly string[] | undefined> {
  if (!sources.some((source) => /\$\{|BROKER_/.test(source.text))) return undefined;
  const all = await instances();
  const able = findCapable(all, byTag(variablesTag));
  if (able.length === all.length) return undefined;
  const secret = await (await import('./legacy-secrets.js')).findVariableSecret(sources);
  if (secret === undefined) return undefined;
  if (able.length > 0) return able;
  const todo = 'upgrade the nodes first, or give the secret by !file';
  throw new ClusterError('incompatible', `${secret} has a placeholder, and no node reads variables yet; ${todo}`);
}

/** The documents of a request. The history shows the name of the file, so it names the user. */
export function toSources(input: Pick<ResourceSource, 'text' | 'before'>, { name }: Asker): readonly ResourceSource[] {
  return [
    {
      file: `console (${name})`,
      text: input.text,
      ...readCommitOptions(input),
      ...(input.before && { before: input.before }),
    },
  ];
}

/** Changes resources. The call is not cancelled with its request, so that the audit log gets the result. Without `isConfirmed`, it must leave an administrator. */
export function commit<W extends Wire>(
  { node, caller }: OperationRequest,
  wire: W,
  input: WireInput<W>,
  isConfirmed = false,
): Promise<WireOutput<W>> {
  const headers = isConfirmed ? {} : { [authorHeader]: caller.principal.name };
  return ask(node.rpc, wire, input, { timeoutMs: 30_000, headers });
}
