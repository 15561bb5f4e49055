/** What a message costs its receiver: in every model of this bench, and measured. */
import { Lab } from './lab.ts';

/**
 * The cost of receiving a message, in every configuration. With 7 to 11 us, the simulation gives the expected ratio of
 * false positives between Lifeguard and SWIM (`interval`). Our code needs 5 to 6 us without the system call.
 */
export const messageCostMs = 0.008;

/** Microseconds of processor time for one datagram: sent, received and answered, timers and the simulation's own cost included. */
export function measureMessageCostUs(): number {
  const lab = new Lab({ nodes: 128, seed: 9 });
  lab.run(20_000);
  const before = process.cpuUsage();
  const sentBefore = lab.sent;
  lab.run(60_000);
  const { user, system } = process.cpuUsage(before);
  return (user + system) / (lab.sent - sentBefore);
}
