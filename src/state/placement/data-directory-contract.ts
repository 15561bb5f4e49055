/**
 * Lets a node that is taking over strict keys check whether another member has later changes of them on its disk, as
 * after a restore from a backup. A *role* is one kind of keys, a *slot* is a group of its keys with one owner, and a
 * *term* is one period of that ownership.
 */
import { call, defineService } from '../../cluster/rpc/contract.ts';

/** The newest change of a slot: the counter of the term in which it was made, and its number within that term. */
export type SlotEnd = readonly [counter: number, last: number];

/** The internal service of nodes with a data directory. They also respond for roles that they have not joined. */
export const dataDirectoryContract = defineService('scalebus.placement', {
  version: '1.0.0',
  methods: {
    /**
     * Returns the newest change of each slot of a role in the data directory, indexed by slot. Empty if there are no
     * strict records.
     */
    ends: call<{ readonly role: string }, readonly SlotEnd[]>({ idempotent: true }),
    /** Returns the number of slots of a role in the data directory, or `undefined` if that does not have the role. */
    slots: call<{ readonly role: string }, number | undefined>({ idempotent: true }),
  },
});
