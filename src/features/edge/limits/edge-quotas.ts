import type { HeldItems } from '../../../cluster/access/held-items.ts';
import { heapCosts, type Payer } from '../../../cluster/access/machine/quotas.ts';
import { throwRefusal, type Usage } from '../../../cluster/access/usage.ts';
import { toHeapBytes } from '../../../base/heap-bytes.ts';
import { createMsgpackCodec } from '../../../io/codec/msgpack-codec.ts';

/** Estimated memory of an open request, in addition to its value. */
const requestBytes = 2048;

/**
 * Enforces the quotas of one edge at its hub. Records are not refused here but throttled (`RecordThrottle`), because
 * they must arrive.
 */
export interface EdgeQuotas {
  /**
   * Counts a connection that carries events, until the returned function is called. Calls `close` when the heap is
   * full. Throws `overloaded`.
   */
  readonly connect: (close: (why: string) => void) => () => void;
  /** Counts an event, a request or a call. Throws `too-large` or `overloaded`. */
  readonly takeMessage: (value: unknown) => void;
  /**
   * Counts the memory of a request or call until the returned function is called, which must happen once. Throws
   * `overloaded`.
   */
  readonly hold: (request: object) => () => void;
  /** Counts the buffered items of a streaming call that the edge has made. */
  readonly holdItems: () => HeldItems | undefined;
}

/**
 * Creates the quotas of an edge, which is the `payer` that is charged. A message is measured by the size of its value
 * as MessagePack, regardless of its encoding on the link.
 */
export function createEdgeQuotas(usage: Usage, payer: Payer): EdgeQuotas {
  const codec = payer.quotas.messageBytesMax === undefined ? undefined : createMsgpackCodec();
  // Without a size quota the size is not needed, so the value is not encoded.
  const sizeOf = (value: unknown): number => codec?.encode(value).length ?? 0;
  return {
    connect: (close) => {
      throwRefusal(usage.findRefusal(payer, 'connections'));
      const allocation = usage.open(payer);
      allocation.add('connections', 1, heapCosts.connection);
      allocation.allowClosing(close);
      return () => allocation.close();
    },
    takeMessage: (value) => throwRefusal(usage.takeMessage(payer, sizeOf(value))),
    hold: (request) => usage.openRequest(payer, requestBytes + toHeapBytes(request)),
    holdItems: () => usage.holdItems(payer),
  };
}
