/** One object for each connector of a charger. It knows the running charge, and has it billed once. */
import { defineObject, type KeyedObject } from 'scalebus';
import { invoice } from './contracts.ts';

interface Start {
  readonly card: string;
  readonly meterWh: number;
  readonly time: string;
}

interface State {
  /** The number of the latest charge. */
  count: number;
  latest?: Start;
  isCharging: boolean;
}

/** A charger repeats a message whose response it has missed, so both methods are idempotent. */
export const connector = defineObject('connector', {
  state: (): State => ({ count: 0, isCharging: false }),
  methods: {
    /** Returns the number of the charge. */
    start(object, start: Start) {
      const { state } = object;
      if (state.latest?.time === start.time && state.latest.meterWh === start.meterWh) return state.count;
      // A charger that has lost power may never have stopped the previous charge.
      finish(object, start.meterWh);
      object.state = { count: state.count + 1, latest: start, isCharging: true };
      return object.state.count;
    },
    stop(object, { count, meterWh }: { count: number; meterWh: number }) {
      if (count === object.state.count) finish(object, meterWh);
    },
  },
});

function finish(object: KeyedObject<State>, meterWh: number): void {
  const { count, latest, isCharging } = object.state;
  if (!isCharging || latest === undefined) return;
  object.state.isCharging = false;
  // The job starts if and only if this change of the state is stored.
  const input = { card: latest.card, energyWh: meterWh - latest.meterWh };
  object.startJob(invoice, { id: `${object.key}/${count}`, input });
}
