import { bytesToText, textToBytes } from '../../base/text.ts';
import type { NodeId } from '../../base/ids.ts';
import type { MethodDescription, MethodKind, ServiceDescription, ServiceInstance } from './api.ts';
import { isRpcName } from './contract.ts';
import type { Registration } from './serving/registration.ts';

/**
 * Format of the rows of the replicated table `services`, in which each node announces its instances (its registrations
 * of services) to the others. The key is `service/instance`, and the value is JSON:
 * `{ v: version, h: hash, m: { method: [kind number, idempotent 0 or 1, raw 0 or 1] }, t: tags, k: 1 }`. Only a console of
 * 0.4.0 reads `k`: without it, that console would ignore the header `Idempotency-Key` for the service.
 */

/** Maximum number of methods that are read from a row. */
const methodsMax = 512;
const tagsMax = 64;

const kinds: readonly MethodKind[] = ['call', 'stream', 'channel', 'one-way'];

export function toRowKey(service: string, id: string): string {
  return `${service}/${id}`;
}

/** Encodes the row of an instance. */
export function writeInstance(registration: Pick<Registration, 'contract' | 'tags'>): Uint8Array {
  const { description } = registration.contract;
  const methods = Object.entries(description.methods).map(
    ([name, { kind, idempotent, raw }]) => [name, [kinds.indexOf(kind), Number(idempotent), Number(raw)]] as const,
  );
  const row = { v: description.version, h: description.hash, m: Object.fromEntries(methods), t: registration.tags };
  return textToBytes(JSON.stringify({ ...row, k: 1 }));
}

/** Decodes a row of another node. Returns `undefined` if it is malformed or of a later format. */
export function readInstance(node: NodeId, key: string, value: Uint8Array): ServiceInstance | undefined {
  const [name = '', id = ''] = key.split('/');
  const row = parse(value);
  if (row === undefined || !isRpcName(name) || !isRpcName(id)) return undefined;
  const { v: version, h: hash } = row;
  if (typeof version !== 'string' || version.length > 64 || typeof hash !== 'number') return undefined;
  const methods = readMethods(row['m']);
  if (methods === undefined) return undefined;
  const service: ServiceDescription = { name, version, methods, hash };
  return { service, node: node.name, epoch: node.epoch, id, tags: readTags(row['t']) };
}

/** The instance of a registration at this node. */
export function toInstance(node: NodeId, registration: Registration): ServiceInstance {
  const { contract, id, tags } = registration;
  return { service: contract.description, node: node.name, epoch: node.epoch, id, tags };
}

function readMethods(value: unknown): Readonly<Record<string, MethodDescription>> | undefined {
  if (!isRecord(value)) return undefined;
  const methods: Record<string, MethodDescription> = {};
  for (const [name, parts] of Object.entries(value).slice(0, methodsMax)) {
    const [kindNumber, idempotent, raw]: readonly unknown[] = Array.isArray(parts) ? parts : [];
    const kind = kinds[Number(kindNumber)];
    // Skip a kind that only later releases have. Contracts of this release cannot have such a method.
    if (kind === undefined || !isRpcName(name)) continue;
    methods[name] = { kind, idempotent: idempotent === 1, raw: raw === 1 };
  }
  return methods;
}

function readTags(value: unknown): Readonly<Record<string, string>> {
  if (!isRecord(value)) return {};
  const stringEntries = Object.entries(value).filter(
    (entry): entry is [string, string] => typeof entry[1] === 'string',
  );
  return Object.fromEntries(stringEntries.slice(0, tagsMax));
}

function parse(value: Uint8Array): Readonly<Record<string, unknown>> | undefined {
  try {
    const row: unknown = JSON.parse(bytesToText(value));
    return isRecord(row) ? row : undefined;
  } catch {
    // The entry is malformed; the caller counts it.
    return undefined;
  }
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
