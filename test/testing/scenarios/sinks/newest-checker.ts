/**
 * The state that the cluster reports at the end of a run for a boiler, which is a simulated device of `SimBoilers` that
 * reports its temperature.
 */
export interface BoilerFinalState {
  readonly name: string;
  /** The temperature in the boiler's newest report, which was acknowledged. */
  readonly newest: number;
  /** The temperature that the cluster has stored as the device's latest value. */
  readonly latest: unknown;
  readonly hasAlarm: boolean;
}

/** Temperature above which a boiler has an alarm. */
export const hotAbove = 80;

/** Checks that each latest value and each alarm agrees with the newest acknowledged report of its device. */
export function findNewestErrors(boilers: readonly BoilerFinalState[]): string[] {
  return boilers.flatMap(({ name, newest, latest, hasAlarm }) => [
    ...(latest === newest ? [] : [`the latest value of ${name} is ${String(latest)}, and its newest report ${newest}`]),
    ...(hasAlarm === newest > hotAbove ? [] : [`${name} has ${hasAlarm ? 'an' : 'no'} alarm at ${newest} degrees`]),
  ]);
}
