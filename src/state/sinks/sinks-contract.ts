import { call, defineService } from '../../cluster/rpc/contract.js';
import type { KeptEvent } from './api.js';

/** The internal service of nodes that follow the sinks. On the wire a sink is a `taker`. */
export const sinksContract = defineService('scalebus.takers', {
  version: '1.0.0',
  methods: {
    /**
     * Gives an event to a bridge or rule of this node. With `readsBusy`, the answer can be the text of an error `overloaded`, and then the sink does not have
     * the event. Earlier releases neither set nor read that field.
     */
    take: call<{ readonly taker: string; readonly event: KeptEvent; readonly readsBusy?: true }, string | undefined>(),
    /** Answers when this node knows all sinks that were listed before the call. */
    refresh: call({ idempotent: true }),
  },
});
