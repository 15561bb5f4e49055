import type { BusEvent } from '../../../../src/cluster/bus/api.ts';
import { type CheckedMember, GroupChecker } from './group-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

const linkDown = { linked: false, inFlight: 1 };
const linkIdle = { linked: true, inFlight: 0 };

describe('testing/scenarios/bus/group-checker', () => {
  itAccepts('an event that one member got', () =>
    judge(['a@1'], (group) => group.recordDelivery(member(), event('a@1'))),
  );
  itRefuses('an event that two members got', /at b@1 and c@1/, () =>
    judge(['a@1'], (group) => {
      for (const life of ['b@1', 'c@1']) group.recordDelivery(member({ generation: life }), event('a@1'));
    }),
  );
  itRefuses('an event that nobody published', /never published/, () =>
    judge([], (group) => group.recordDelivery(member(), event('a@1'))),
  );
  itRefuses('a loss without a report', /lacks 1 events of a@1 at b@1/, () => judge(['a@1'], () => undefined));
  itAccepts('a loss that the publisher reported', () => judge(['a@1'], () => undefined, 'b@1'));
  itRefuses('a loss with a report about another node', /lacks 1/, () => judge(['a@1'], () => undefined, 'c@1'));
  itAccepts('a loss in a gap', () => judge(['a@1'], (group) => group.add(member({ countLostInGaps: () => 1 }))));
  itAccepts('a loss that the member reported', () =>
    judge(['a@1'], (group) => group.add(member({ dropped: () => 1 }))),
  );
  itRefuses('one drop for the losses of two publishers', /lacks 1 events of c@1/, () =>
    judge(['a@1', 'c@1'], (group) => group.add(member({ dropped: () => 1 }))),
  );
  itAccepts('the loss of the queue of a killed member', () => judge(['a@1'], (group) => kill(group, 'b@1', 1)));
  itRefuses('a loss before the death of a member with an empty queue', /lacks 1/, () =>
    judge(['a@1'], (group) => kill(group, 'b@1', 0)),
  );
  itRefuses('more losses than a killed member held', /lacks 2/, () =>
    judge(['a@1', 'a@1'], (group) => kill(group, 'b@1', 1)),
  );
  itRefuses('a loss before the death of another member', /lacks 1/, () =>
    judge(['a@1'], (group) => kill(group, 'c@1', 1)),
  );
  itAccepts('the loss of what a killed publisher had in flight', () =>
    judge(['a@1'], (group) => group.publisherDied('a@1', 'b@1', 1)),
  );
  itRefuses('more losses than a killed publisher had in flight', /lacks 1/, () =>
    judge(['a@1', 'a@1'], (group) => group.publisherDied('a@1', 'b@1', 1)),
  );
  itRefuses('a loss before the death of another publisher', /lacks 1/, () =>
    judge(['a@1'], (group) => group.publisherDied('c@1', 'b@1', 1)),
  );
  for (const [whose, die] of [
    ['member', (group: GroupChecker) => kill(group, 'b@1', 1)],
    ['publisher', (group: GroupChecker) => group.publisherDied('a@1', 'b@1', 1)],
  ] as const) {
    itRefuses(`a loss long before the death of its ${whose}`, /lacks 1/, () =>
      judge(['a@1'], (group, clock) => {
        clock.nowMs = 31_000;
        die(group);
      }),
    );
    itAccepts(`the loss of an event that waited long for a link before the death of its ${whose}`, () =>
      judge(['a@1'], (group, clock) => {
        clock.nowMs = 31_000;
        group.recordLink('a@1', 'b@1', linkDown);
        die(group);
      }),
    );
    for (const [when, from, to, link] of [
      ['its link was up', 'a@1', 'b@1', { linked: true, inFlight: 1 }],
      ['the link of another publisher was down', 'c@1', 'b@1', linkDown],
      ['the link to another member was down', 'a@1', 'c@1', linkDown],
    ] as const) {
      itRefuses(`a loss long before the death of its ${whose}, while ${when}`, /lacks 1/, () =>
        judge(['a@1'], (group, clock) => {
          clock.nowMs = 31_000;
          group.recordLink(from, to, link);
          die(group);
        }),
      );
    }
    itRefuses(
      `the loss of an acknowledged event long before a partition and the death of its ${whose}`,
      /lacks 1/,
      () =>
        judge(['a@1'], (group, clock) => {
          group.recordLink('a@1', 'b@1', linkIdle);
          clock.nowMs = 31_000;
          group.recordLink('a@1', 'b@1', linkDown);
          die(group);
        }),
    );
    itRefuses(`a loss that a later event has passed before the death of its ${whose}`, /lacks 1/, () =>
      judge(['a@1', 'a@1'], (group) => {
        group.recordDelivery(member(), event('a@1', 1));
        die(group);
      }),
    );
  }
  itRefuses('the loss of an acknowledged event just before the death of its publisher', /lacks 1/, () =>
    judge(['a@1'], (group) => {
      group.recordLink('a@1', 'b@1', linkIdle);
      group.publisherDied('a@1', 'b@1', 1);
    }),
  );
  itAccepts('the loss of an acknowledged event in the queue of a killed member', () =>
    judge(['a@1'], (group) => {
      group.recordLink('a@1', 'b@1', linkIdle);
      kill(group, 'b@1', 1);
    }),
  );
  itRefuses('a loss after the death of its member', /lacks 1/, () =>
    judge([], (group) => {
      kill(group, 'b@1', 1);
      group.willPublish({ life: 'a@1', number: 0 });
      group.recordSentTo({ life: 'a@1', number: 0 }, 'b@1');
    }),
  );
});

/** Each of the publishers sends one event to `b@1`. Each reports one loss on the way to `toldAbout`. */
function judge(
  publishers: readonly string[],
  play: (group: GroupChecker, clock: { nowMs: number }) => void,
  toldAbout?: string,
): string[] {
  const clock = { nowMs: 0 };
  const group = new GroupChecker('g', () => clock.nowMs);
  for (const [number, life] of publishers.entries()) {
    group.willPublish({ life, number });
    group.recordSentTo({ life, number }, 'b@1');
  }
  play(group, clock);
  group.checkLosses((_from, to) => (to === toldAbout ? 1 : 0));
  return group.violations;
}

function member(given: Partial<CheckedMember> = {}): CheckedMember {
  return { generation: 'b@1', dropped: () => 0, countLostInGaps: () => 0, ...given };
}

function kill(group: GroupChecker, life: string, queued: number): void {
  const killed = member({ generation: life });
  group.add(killed);
  group.memberDied(killed, queued);
}

function event(life: string, number = 0): BusEvent {
  return { topic: '/g', value: { life, number }, headers: {}, source: 'a', captures: {} };
}
