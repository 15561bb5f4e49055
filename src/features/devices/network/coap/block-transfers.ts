/**
 * Lets CoAP devices send and fetch bodies that do not fit into one datagram. The response codes used here are 2.31
 * (Continue), 4.08 (Request Entity Incomplete) and 4.13 (Request Entity Too Large).
 */
import type { ComponentContext } from '../clients/component-context.ts';
import { ByteWindow } from '../framing/byte-window.ts';
import { type Block, blockOption, type CoapResponse, numberOption } from './coap-options.ts';
import { RecentMap } from './recent-map.ts';

/** A body that a client fetches block by block. */
export interface Download {
  readonly code: string;
  readonly body: Uint8Array;
  /** The Content-Format of the body. */
  readonly format: number;
  /** Called when the last block is about to be sent. */
  readonly onFetched?: () => void;
}

/**
 * Block-wise transfers (RFC 7959) of bodies that are larger than one message. A key identifies the client and the
 * resource.
 */
export class BlockTransfers {
  readonly #context: ComponentContext;
  readonly #uploads: RecentMap<ByteWindow>;
  /** Downloads in progress. `tag` is sent as the ETag, by which a client detects blocks of different bodies. */
  readonly #downloads: RecentMap<Download & { readonly tag: number }>;
  #lastTag = 0;

  constructor(context: ComponentContext) {
    this.#context = context;
    this.#uploads = new RecentMap(context.clock, transfersMax, transferPauseMs);
    this.#downloads = new RecentMap(context.clock, transfersMax, transferPauseMs);
  }

  /** Adds an uploaded block. Returns the whole body after the last block, and otherwise the response to this block. */
  upload(
    { key, from }: { readonly key: string; readonly from: string },
    block: Block,
    payload: Uint8Array,
  ): Uint8Array | CoapResponse {
    const body = block.index === 0 ? new ByteWindow() : this.#uploads.get(key);
    const offset = block.index * block.size;
    if (body?.length !== offset) {
      this.#context.reportDrop(from, 'an earlier block of its body is missing');
      return { code: '4.08' };
    }
    this.#uploads.delete(key);
    if (offset + payload.length > this.#context.settings.messageBytesMax) return this.refuseSize(from);
    body.add(payload);
    if (!block.hasMore) return body.view();
    this.#uploads.set(key, body);
    return { code: '2.31', options: [blockOption('Block1', block)] };
  }

  refuseSize(from: string): CoapResponse {
    this.#context.reportRefusal(
      'malformed',
      from,
      `a body has more than ${this.#context.settings.messageBytesMax} bytes`,
    );
    return { code: '4.13', options: [numberOption('Size1', this.#context.settings.messageBytesMax)] };
  }

  /** Starts a download. Returns the response with the first block, or with the whole body if it fits. */
  offer(key: string, download: Download, size: number): CoapResponse {
    if (download.body.length <= size) {
      download.onFetched?.();
      return {
        code: download.code,
        options: [numberOption('Content-Format', download.format)],
        payload: download.body,
      };
    }
    this.#lastTag += 1;
    this.#downloads.set(key, { ...download, tag: this.#lastTag });
    return this.download(key, { index: 0, hasMore: false, size });
  }

  /** Returns the requested block of a download that `offer` has started. */
  download(key: string, { index, size }: Block): CoapResponse {
    const download = this.#downloads.get(key);
    if (download === undefined || index * size >= download.body.length) return { code: '4.08' };
    const { code, body, tag, format } = download;
    const end = (index + 1) * size;
    const hasMore = end < body.length;
    // Setting the entry again renews its expiry.
    if (hasMore) this.#downloads.set(key, download);
    else {
      this.#downloads.delete(key);
      download.onFetched?.();
    }
    const options = [
      numberOption('ETag', tag),
      numberOption('Content-Format', format),
      blockOption('Block2', { index, hasMore, size }),
      numberOption('Size2', body.length),
    ];
    return { code, options, payload: body.slice(index * size, end) };
  }
}

const transfersMax = 1024;

/** Max time between two blocks: MAX_TRANSMIT_WAIT of RFC 7252. */
export const transferPauseMs = 93_000;
