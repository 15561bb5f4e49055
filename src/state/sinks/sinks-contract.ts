import { call, defineService } from '../../cluster/rpc/contract.js';
import type { ServiceClient } from '../../cluster/rpc/service-types.js';
import type { KeptEvent } from './api.js';

/** The events of a batch that a sink has not taken. */
export interface LeftEvents {
  readonly indexes: readonly number[];
  readonly cause: string | undefined;
}

/** The nodes that know backlogs give their service this tag. */
export const backlogsTag = 'backlogs';

/** The internal service of nodes that follow the sinks. On the wire a sink is a `taker`. */
export const sinksContract = defineService('scalebus.takers', {
  version: '1.0.0',
  methods: {
    /**
     * Gives an event to a bridge or rule of this node. With `readsBusy`, the answer can be the text of an error `overloaded`, and then the sink does not have
     * the event. Earlier releases neither set nor read that field.
     */
    take: call<{ readonly taker: string; readonly event: KeptEvent; readonly readsBusy?: true }, string | undefined>(),
    /** The same for the events of a backlog. */
    takeBatch: call<{ readonly taker: string; readonly events: readonly KeptEvent[] }, LeftEvents>(),
    /** Answers when this node knows all sinks that were listed before the call. */
    refresh: call({ idempotent: true }),
  },
});

/** Calls that service on other nodes. */
export type SinksClient = ServiceClient<typeof sinksContract.methods>;
