#!/usr/bin/env node
import { exitCodes } from '../host/commands/exit-code.ts';
import { sizeHeap } from '../io/nodejs/size-heap.ts';
import { createProgram } from './commands.ts';
import { createProcessTerminal } from './process-terminal.ts';
import { isDevChild } from './project/dev-child.ts';

/** Makes V8 reserve less unused memory while a long-running node is idle. */
if (process.argv[2] === 'node') sizeHeap();
const terminal = createProcessTerminal(process.argv[2]);
process.exitCode = await createProgram(terminal).run(process.argv.slice(2));
// Timers and sockets that the user's code has left open would keep the process alive. But a process manager restarts a
// failed node only when it has exited, and `scalebus dev` waits for its child before it starts a replacement.
if (isDevChild() || (process.argv[2] === 'node' && process.exitCode !== exitCodes.done)) process.exit();
