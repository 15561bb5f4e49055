import assert from 'node:assert/strict';
import { BusChecker, type CheckedSubscription } from './bus-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

const home = 'a@1';
const receipt = { local: 0, nodes: 1, groups: 0, dropped: 0 };

describe('testing/bus-checker', () => {
  itAccepts('each event once and in order', () =>
    judge((subscription) => {
      for (const number of [1, 2]) take(subscription, number);
    }),
  );
  itRefuses('a lost event', /lacks 1 events/, () =>
    judge((subscription) => {
      take(subscription, 1);
    }),
  );
  itRefuses('a repeated event', /came twice/, () =>
    judge((subscription) => {
      for (const number of [1, 2, 2]) take(subscription, number);
    }),
  );
  itRefuses('another order', /came after number 2/, () =>
    judge((subscription) => {
      for (const number of [2, 1]) take(subscription, number);
    }),
  );
  itRefuses('an event that nobody published', /never published/, () =>
    judge((subscription) => {
      take(subscription, 3);
    }),
  );
  itRefuses('an event on another topic', /not wanted/, () =>
    judge((subscription) => {
      subscription.update(['/b']);
      take(subscription, 1);
    }),
  );
  itRefuses('an event after the stop', /after stop/, () =>
    judge((subscription) => {
      subscription.end();
      take(subscription, 1);
    }),
  );
  itRefuses('a confirmation before the delivery', /confirmed as handled/, () =>
    judge((_subscription, checker) => checker.confirmed({ life: home, number: 1 }, ['b'])),
  );

  it('expects no event from a publisher that had no link when the subscription was announced', () => {
    const checker = new BusChecker();
    const late = subscribe(checker, 'b@1', ['c@1']);
    publish(checker, 1);
    checker.checkLosses();
    assert.deepEqual(checker.violations, []);
    late.markKnown([home]);
    publish(checker, 2);
    checker.checkLosses();
    assert.deepEqual(checker.violations, ['b@1/0 lacks 1 events of a@1, told of 0']);
  });

  it('lets an open-ended gap excuse only the losses between the events around it', () => {
    const checker = new BusChecker();
    const subscription = subscribe(checker, 'b@1', [home]);
    for (let number = 1; number <= 6; number += 1) publish(checker, number);
    for (const number of [1, 3]) take(subscription, number);
    subscription.onGap({ node: 'a', epoch: 1, from: 4, to: undefined });
    take(subscription, 5);
    checker.checkLosses();
    assert.deepEqual(checker.violations, ['b@1/0 lacks 2 events of a@1, told of 0']);
  });

  it('does not treat already queued events as the end of a gap', () => {
    const checker = new BusChecker();
    const subscription = subscribe(checker, 'b@1', [home]);
    for (let number = 1; number <= 4; number += 1) publish(checker, number);
    subscription.received = () => 2;
    subscription.onGap({ node: 'a', epoch: 1, from: 3, to: undefined });
    for (const number of [1, 2]) take(subscription, number);
    checker.checkLosses();
    assert.deepEqual(checker.violations, []);
  });

  it('accepts a drop of a subscription as explanation for one event of any publisher', () => {
    const checker = new BusChecker();
    const subscription = subscribe(checker, 'b@1', [home, 'c@1']);
    subscription.dropped = () => 1;
    publish(checker, 1);
    checker.checkLosses();
    assert.deepEqual(checker.violations, []);
    publish(checker, 1, { life: 'c@1' });
    checker.checkLosses();
    assert.deepEqual(checker.violations, ['b@1/0 lacks 1 events of c@1, told of 0']);
  });

  it('accepts as many lost deliveries as the receipt reported', () => {
    const checker = new BusChecker();
    for (const life of ['b@1', 'b@1', 'd@1']) subscribe(checker, life, [home]);
    publish(checker, 1, { dropped: 2 });
    checker.checkLosses();
    assert.deepEqual(checker.violations, []);
    publish(checker, 2, { dropped: 1 });
    checker.checkLosses();
    assert.deepEqual(checker.violations, ['a@1#2 is at none of b@1/0 b@1/1 d@1/2, and its receipt told of 1 copies']);
  });
});

/** Before `play`, two events are published for one subscription. */
function judge(play: (subscription: CheckedSubscription, checker: BusChecker) => void): readonly string[] {
  const checker = new BusChecker();
  const subscription = subscribe(checker, 'b@1', [home]);
  for (const number of [1, 2]) publish(checker, number);
  play(subscription, checker);
  checker.checkLosses();
  return checker.violations;
}

function subscribe(checker: BusChecker, life: string, knownTo: readonly string[]): CheckedSubscription {
  const subscription = checker.add(life, ['/a']);
  subscription.markKnown(knownTo);
  return subscription;
}

function publish(checker: BusChecker, number: number, { life = home, dropped = 0 } = {}): void {
  const value = { life, number };
  checker.willPublish(value, '/a', new Set(['shared b', 'shared d']));
  checker.published(value, { ...receipt, dropped });
}

function take(subscription: CheckedSubscription, number: number): void {
  subscription.onEvent({ topic: '/a', value: { life: home, number }, headers: {}, source: 'a', captures: {} });
}
