import type { RpcApi } from '../../cluster/rpc/api.ts';
import { call, defineService } from '../../cluster/rpc/contract.ts';
import { findRendezvous } from '../../base/rendezvous.ts';
import { toBaseName } from './file-names.ts';

/** Service by which a node announces the base URL of its download port, in the tag `url`. */
export const fileUrlContract = defineService('scalebus.file-port', {
  version: '1.0.0',
  methods: { url: call<void, string>({ idempotent: true }) },
});

/**
 * Builds the signed URL for a token (`ticket`), at one of the live nodes. Returns `undefined` if none has a download
 * port.
 */
export function findFileUrl(rpc: Pick<RpcApi, 'instances'>, ticket: string, name: string): string | undefined {
  const baseUrls = rpc.instances(fileUrlContract.name).flatMap(({ tags }) => tags['url'] ?? []);
  // Rendezvous hashing spreads the tokens over the nodes.
  const baseUrl = baseUrls[findRendezvous(ticket, baseUrls)];
  return baseUrl === undefined ? undefined : `${baseUrl}/${ticket}/${toBaseName(name)}`;
}
