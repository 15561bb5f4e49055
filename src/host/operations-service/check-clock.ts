import type { Clock } from '../../base/clock.ts';
import { readMachineMs } from '../../base/time/cautious-time.ts';
import { type Finding, warnUnless } from './finding.ts';
import { invokeOnNode, type OperationsCaller, type OperationsTarget } from './operations-contract.ts';

/** The clock check of `scalebus doctor`: compares the system clock of a remote node with that of this machine. */
export async function checkClock(clock: Clock, caller: OperationsCaller, target: OperationsTarget): Promise<Finding> {
  const { node } = target;
  const before = readMachineMs(clock);
  const { wallMs } = await invokeOnNode(caller, target, 'condition', undefined);
  // The remote clock was read at some moment during the call, so this is a lower bound.
  const apartMs = Math.round(Math.max(0, before - wallMs, wallMs - readMachineMs(clock)));
  const text = apartMs === 0 ? 'agrees with this one' : `differs by at least ${apartMs} ms`;
  return warnUnless(
    apartMs < 500,
    `clock of ${node}`,
    text,
    'run NTP on both machines: after a partition, the later change wins',
  );
}
