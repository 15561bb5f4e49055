import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import type { TenantPart } from '../../host/tenant-part.js';
import { registry } from '../../state/registry/feature.js';
import { findLeaderBytes, removeStream } from '../../state/streams/api/search-streams.js';
import { catalogRoot } from './catalog.js';
import { contentStreamPrefix } from './content-stream.js';
import { filesRef } from './files-ref.js';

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
