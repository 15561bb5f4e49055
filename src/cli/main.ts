#!/usr/bin/env node
import { sizeHeap } from '../io/nodejs/size-heap.js';
import { createProgram } from './commands.js';
import { createProcessTerminal } from './process-terminal.js';
import { isDevChild } from './project/dev-child.js';

if (process.argv[2] === 'node') sizeHeap();
const terminal = createProcessTerminal(process.argv[2]);
process.exitCode = await createProgram(terminal).run(process.argv.slice(2));
// Timers and sockets of a project's code must not keep its node from being replaced.
if (isDevChild()) process.exit();
