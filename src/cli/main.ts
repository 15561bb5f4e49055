#!/usr/bin/env node
import { sizeHeap } from '../io/nodejs/size-heap.js';
import { createProgram } from './commands.js';
import { createProcessTerminal } from './process-terminal.js';
import { isDevChild } from './project/dev-child.js';

/** Makes V8 reserve less unused memory while a long-running node is idle. */
if (process.argv[2] === 'node') sizeHeap();
const terminal = createProcessTerminal(process.argv[2]);
process.exitCode = await createProgram(terminal).run(process.argv.slice(2));
// `scalebus dev` runs each node as a child process, and waits for it to exit before it starts a replacement. Timers and
// sockets that the user's code has left open would keep the child alive, so exit explicitly.
if (isDevChild()) process.exit();
