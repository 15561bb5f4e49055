import { call, defineService } from '../../cluster/rpc/contract.ts';
import type { ServiceClient } from '../../cluster/rpc/service-types.ts';
import type { SinkEvent } from './api.ts';

/** The events of a batch that a sink has not accepted, by their indexes in the batch. */
export interface UnacceptedEvents {
  readonly indexes: readonly number[];
  readonly cause: string | undefined;
}

/**
 * The internal service with which nodes deliver events to each other's *sinks*: the rules and bridges that must have a
 * report before it is acknowledged. On the wire, a sink is called a `taker`, and is named by an id such as `rule hot`.
 */
export const sinksContract = defineService('scalebus.takers', {
  version: '1.0.0',
  methods: {
    /**
     * Delivers an event to a bridge or rule of this node. With `readsBusy`, the response can be the message of an
     * `overloaded` error, which means that the sink has not accepted the event.
     */
    take: call<{ readonly taker: string; readonly event: SinkEvent; readonly readsBusy?: true }, string | undefined>(),
    /** Delivers a batch of events from a backlog. */
    takeBatch: call<{ readonly taker: string; readonly events: readonly SinkEvent[] }, UnacceptedEvents>(),
    /** Responds once this node knows all sinks that were registered before the call. */
    refresh: call({ idempotent: true }),
  },
});

export type SinksClient = ServiceClient<typeof sinksContract.methods>;
