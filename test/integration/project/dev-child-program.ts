/** Stands in for a node of `scalebus dev`, in the way that its argument names. */
import { createProcessTerminal } from '../../../src/cli/process-terminal.ts';
import { killAfterDevExits } from '../../../src/cli/project/dev-child.ts';

if (process.argv[2] === 'blocked') {
  killAfterDevExits(0);
  // As an endless loop in the code of a project.
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 120_000);
} else {
  createProcessTerminal().signal.addEventListener('abort', () => {
    process.emit('SIGINT');
    process.exit(0);
  });
  process.send?.('ready');
}
