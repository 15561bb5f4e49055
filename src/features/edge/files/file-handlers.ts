import type { Principal } from '../../../cluster/access/principal.ts';
import type { CallContext, ServiceHandlers } from '../../../cluster/rpc/service-types.ts';
import { must } from '../../../base/assert.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { type FilesForEdges, filesForEdges } from '../api/hub-files.ts';
import type { EdgeMethods } from '../edge-contract.ts';

/**
 * Maximum number of files that one edge may fetch from one node concurrently. Each holds up to 1 MiB here while the
 * edge is slow.
 */
const transfersMax = 8;

/**
 * The methods of a hub by which an edge fetches the metadata and the bytes of a file. The token of a signed URL
 * (`ticket`) is enough: no permission for the file is needed. `admit` returns the edge that is calling, or throws.
 */
export function fileHandlers(
  host: FeatureHost,
  admit: (context: CallContext) => Principal,
): Pick<ServiceHandlers<EdgeMethods>, 'file' | 'fileParts'> {
  const transferCountByEdge = new Map<string, number>();
  const load = async (): Promise<FilesForEdges> =>
    must((await host.loadExtensions(filesForEdges))[0], 'a store of files');
  return {
    file: async ({ ticket }, context) => {
      const { name } = admit(context);
      return (await load()).describe(ticket, name);
    },
    async *fileParts(request, context) {
      const { name } = admit(context);
      const running = transferCountByEdge.get(name) ?? 0;
      if (running >= transfersMax) {
        throw new ClusterError('overloaded', `edge ${name} fetches ${transfersMax} files already`);
      }
      transferCountByEdge.set(name, running + 1);
      try {
        yield* (await load()).read(request, name);
      } finally {
        const remaining = (transferCountByEdge.get(name) ?? 1) - 1;
        if (remaining === 0) transferCountByEdge.delete(name);
        else transferCountByEdge.set(name, remaining);
      }
    },
  };
}
