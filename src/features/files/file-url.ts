import type { RpcApi } from '../../cluster/rpc/api.js';
import { call, defineService } from '../../cluster/rpc/contract.js';
import { findRendezvous } from '../../base/rendezvous.js';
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
