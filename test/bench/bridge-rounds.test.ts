import assert from 'node:assert/strict';
import { besideMosquitto, type Passage } from '../../bench/bridge/mqtt.ts';
import { figureLine } from '../../bench/harness/lines.ts';
import { someMachine } from './some-machine.ts';

const subject = { bench: 'bridge', case: 'live', peer: 'scalebus', payload: '', concurrency: 1 };

describe('the bridge of mosquitto in the bench', () => {
  const good: Passage = { rate: 10, isInOrder: true };
  const figuresOf = (...passages: readonly (Passage | undefined)[]): unknown => {
    const rounds = passages.map((passage) => besideMosquitto({ opsPerSec: 100, figures: { own: 1 } }, passage));
    return figureLine(someMachine, subject, rounds).figures;
  };

  it('takes its rate from all rounds, and reports even one round that is out of order', () => {
    assert.deepEqual(figuresOf(good, { rate: 20, isInOrder: false }, { rate: 50, isInOrder: true }), {
      own: 1,
      'mosquitto /s': 20,
      'of mosquitto': 5,
      'mosquitto: rounds out of order': 1,
      'mosquitto: failed rounds': 0,
    });
  });

  it('has no rate if one round fails, which does not affect the figures of scalebus', () => {
    assert.deepEqual(figuresOf(good, undefined, good), {
      own: 1,
      'mosquitto: rounds out of order': 0,
      'mosquitto: failed rounds': 1,
    });
  });
});
