import { checkInteger } from '../../base/option-checks.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { FilesForEdges } from '../edge/api/hub-files.ts';
import { filesRef } from './files-ref.ts';
import type { OpenContent } from './signed-contents.ts';
import { partBytes } from './wires.ts';

/**
 * On a hub, serves an edge the files for which it has the token of a signed URL (`ticket`). `describe` returns the
 * metadata, and `read` streams the bytes in parts of a fixed size, starting at the part with the index `from`.
 */
export function createExtension(host: FeatureHost): FilesForEdges {
  const open = async (ticket: string, edge: string): Promise<OpenContent> =>
    (await host.use(filesRef)).contents.open(ticket, edge);
  return {
    describe: async (ticket, edge) => {
      const { name, size, sha256, key } = await open(ticket, edge);
      return { name, size, sha256, key };
    },
    async *read({ ticket, from }, edge) {
      const content = await open(ticket, edge);
      const count = Math.ceil(content.size / partBytes);
      checkInteger('from', from, 0, count);
      for (let index = from; index < count; index += 1) yield await content.readPart(index);
    },
  };
}
