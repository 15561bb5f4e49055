import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import type { TenantPart } from '../../host/tenant-part.js';
import { registry } from '../../state/registry/feature.js';
import { findLeaderBytes, removeStream } from '../../state/streams/api/search-streams.js';
import { catalogRoot } from './catalog.js';
import { contentStreamStart } from './content-stream.js';
import { filesRef } from './files-ref.js';

/** The files and uploads of tenants. The catalog lists a content until its stream is gone. */
export function extend(host: FeatureHost): TenantPart {
  return async (search) => {
    if ((await host.api(registry).children(catalogRoot)).length === 0) return;
    const { catalog, sweeper } = await host.use(filesRef);
    const { files, pending } = await catalog.list();
    for (const entry of [...files, ...pending]) {
      const stream = contentStreamStart + entry.content;
      const remove = async (): Promise<void> => {
        // The sweeper alone would wait for ever for a node that is lost.
        if (await sweeper.discard(entry)) await removeStream(host, stream);
      };
      search.shared('files and uploads', findTenant(entry.name), remove, findLeaderBytes(host, stream));
    }
  };
}
