import type { Member, MemberEvent } from '../../../../src/cluster/membership/api.ts';
import type { WatchedMembership } from './watched-membership.ts';
import { MembershipChecker } from './membership-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

/** What the node `a` is told of `b`, how it lists `b` in the end, and what it then says of itself. */
interface History {
  readonly told?: readonly (readonly [kind: MemberEvent['kind'], incarnation: number])[];
  readonly listed?: Member;
  readonly own?: Partial<WatchedMembership>;
}

const a: Member = {
  name: 'a',
  epoch: 1,
  incarnation: 2,
  address: 'a:1',
  status: 'alive',
  wireMin: 1,
  wireMax: 1,
  metadata: Uint8Array.of(1),
};
const b: Member = { ...a, name: 'b' };

describe('testing/scenarios/membership/membership-checker', () => {
  itAccepts('a member that joins, is suspected, fails and returns', () =>
    judge({
      told: [
        ['joined', 1],
        ['suspect', 1],
        ['failed', 1],
        ['joined', 2],
      ],
      listed: b,
    }),
  );
  itRefuses('a change of a member that never joined', /^illegal-pair/, () => judge({ told: [['suspect', 2]] }));
  itRefuses('a member in the list without an event', /^illegal-pair.*told nothing/, () => judge({ listed: b }));
  itRefuses('an incarnation that goes back', /^incarnation-monotonic/, () =>
    judge({
      told: [
        ['joined', 2],
        ['suspect', 1],
      ],
    }),
  );
  itRefuses('a list that is older than the events', /^incarnation-monotonic/, () =>
    judge({ told: [['joined', 2]], listed: { ...b, incarnation: 1 } }),
  );
  itRefuses('a member that is back after it left', /^no-resurrection/, () =>
    judge({
      told: [
        ['joined', 1],
        ['left', 1],
        ['joined', 2],
      ],
    }),
  );
  itRefuses('a failed member that is back without an objection', /^no-resurrection/, () =>
    judge({
      told: [
        ['joined', 2],
        ['failed', 2],
        ['joined', 2],
      ],
    }),
  );
  itRefuses('an incarnation that the member never had', /^self-incarnation.*ahead/, () =>
    judge({ told: [['joined', 3]] }),
  );
  itRefuses('a life that never was', /^self-incarnation.*never was/, () => judge({ listed: { ...b, epoch: 9 } }));
  itRefuses('an own incarnation that goes back', /^self-incarnation.*went back/, () =>
    judge({ own: { self: { ...a, incarnation: 1 } } }),
  );
  itRefuses('a node that suspects itself', /^self-liveness/, () =>
    judge({ own: { self: { ...a, status: 'suspect' } } }),
  );
  itRefuses('metadata that the member never had', /^metadata-per-incarnation/, () =>
    judge({ told: [['joined', 2]], listed: { ...b, metadata: Uint8Array.of(9) } }),
  );
  itRefuses('more updates than names', /^boundedness/, () => judge({ own: { updateCount: 3 } }));
  itRefuses('more gone members than names', /^boundedness/, () => judge({ own: { goneCount: 2 } }));
  itRefuses('a health score above its limit', /^boundedness/, () => judge({ own: { healthScore: 9 } }));
});

function judge({ told = [], listed, own = {} }: History): readonly string[] {
  const checker = new MembershipChecker({ healthMax: 8 }, () => 0);
  const listeners: ((event: MemberEvent) => void)[] = [];
  const sound = { isUp: true, goneCount: 0, updateCount: 0, healthScore: 0, count: (): number => 0 };
  const members = (): Member[] => (listed === undefined ? [a] : [a, listed]);
  const watched: WatchedMembership = {
    ...sound,
    self: a,
    members,
    listen: (listener) => void listeners.push(listener),
  };
  checker.watch('a', watched);
  checker.watch('b', { ...sound, self: b, members: () => [b], listen: () => undefined });
  for (const [kind, incarnation] of told) {
    for (const listener of listeners) listener({ kind, member: { ...b, incarnation } });
  }
  checker.poll(Object.assign(watched, own), (look) => look());
  return checker.violations;
}
