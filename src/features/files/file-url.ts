import type { RpcApi } from '../../cluster/rpc/api.js';
import { call, defineService } from '../../cluster/rpc/contract.js';
import { readField } from '../../core/errors.js';
import { findRendezvous } from '../../core/rendezvous.js';
import { toBaseName } from './file-names.js';

/** A node announces in the tag `url` how the signed addresses of its port begin. */
export const fileUrlContract = defineService('scalebus.file-port', {
  version: '1.0.0',
  methods: { url: call<void, string>({ idempotent: true }) },
});

/** The signed address of a ticket at one of the living nodes; `undefined` if none has a port for files. */
export function findFileUrl(rpc: Pick<RpcApi, 'instances'>, ticket: string, name: string): string | undefined {
  const starts = rpc.instances(fileUrlContract.name).flatMap(({ tags }) => tags['url'] ?? []);
  const start = starts[findRendezvous(ticket, starts)];
  return start === undefined ? undefined : `${start}/${ticket}/${toBaseName(name)}`;
}

/** At an edge: a request of the hub, in which an order to update has the address of the edge, or none. Other values stay as they are. */
export function toEdgeOrder(rpc: Pick<RpcApi, 'instances'>, topic: string, value: unknown): unknown {
  if (!topic.endsWith('/command/firmware') || typeof value !== 'object' || value === null) return value;
  const [ticket, title, given] = ['ticket', 'title', 'url'].map((field) => readField(value, field));
  if (typeof ticket !== 'string' || !/^[\w-]{32}$/.test(ticket) || typeof title !== 'string') return value;
  // The address of another server is not ours to change.
  if (typeof given === 'string' && !given.includes(`/${ticket}/`)) return value;
  const url = findFileUrl(rpc, ticket, typeof given === 'string' ? given : title);
  const rest = Object.entries(value).filter(([field]) => field !== 'url');
  return { ...Object.fromEntries(rest), ...(url !== undefined && { url }) };
}
