import { findTenant } from '../../base/tenant-names.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { TenantPart } from '../../host/tenant-part.ts';
import { registry } from '../../state/registry/feature.ts';
import { findLeaderBytes, removeStream } from '../../state/streams/api/search-streams.ts';
import { catalogRoot } from './catalog.ts';
import { contentStreamPrefix } from './content-stream.ts';
import { filesRef } from './files-ref.ts';

/**
 * Lists the files and uploads of tenants, for the code that measures and deletes a tenant's data. Each is reported with
 * its size and a function that removes it. The catalog lists a file until the stream with its bytes is deleted.
 */
export function createExtension(host: FeatureHost): TenantPart {
  return async (search) => {
    if ((await host.api(registry).children(catalogRoot)).length === 0) return;
    const { catalog, sweeper } = await host.use(filesRef);
    const { files, pending } = await catalog.list();
    for (const entry of [...files, ...pending]) {
      const stream = contentStreamPrefix + entry.content;
      const remove = async (): Promise<void> => {
        // Remove the stream here too, because the sweeper alone would wait forever for a lost node.
        if (await sweeper.discard(entry)) await removeStream(host, stream);
      };
      search.reportShared('files and uploads', findTenant(entry.name), remove, findLeaderBytes(host, stream));
    }
  };
}
