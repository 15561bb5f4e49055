import { call, defineService } from '../../cluster/rpc/contract.js';

/** The newest change of a slot: the counter of its term, and its number. */
export type SlotEnd = readonly [counter: number, last: number];

/** The internal service of nodes with a data directory. They also respond for roles that they have not joined. */
export const dataDirectoryContract = defineService('scalebus.placement', {
  version: '1.0.0',
  methods: {
    /** Returns the newest change of each slot of a role in the data directory. Empty if there are no strict records. */
    ends: call<{ readonly role: string }, readonly SlotEnd[]>({ idempotent: true }),
  },
});
