import { ByteWriter } from '../../base/bytes.ts';
import { checkInteger } from '../../base/option-checks.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { DeviceServices } from '../devices/api/device-services.ts';
import { filesRef } from './files-ref.ts';
import { slicePart } from './signed-contents.ts';
import { partBytes } from './wires.ts';

/**
 * Serves the requests of devices that download a file range by range over their device protocol, such as MQTT or CoAP,
 * instead of by HTTP. `ticket` is the token of a signed URL. A range can span two of the fixed-size parts in which a
 * file is stored.
 */
export function createExtension(host: FeatureHost): Partial<DeviceServices> {
  return {
    file: async ({ product, id }, { ticket, offset, length }) => {
      checkInteger('length', length, 0, partBytes);
      const content = await (await host.use(filesRef)).contents.open(ticket, `${product}/${id}`);
      checkInteger('offset', offset, 0, Number.MAX_SAFE_INTEGER);
      const end = Math.min(content.size, offset + length);
      const bytes = new ByteWriter(Math.max(0, end - offset));
      for (let at = offset; at < end; at = offset + bytes.length) {
        const part = await content.readPart(Math.floor(at / partBytes));
        bytes.bytes(slicePart(part, at, end - at));
      }
      return { bytes: bytes.view(), offset, fileBytes: content.size };
    },
  };
}
