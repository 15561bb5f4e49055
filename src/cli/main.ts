#!/usr/bin/env node
import { createProgram } from './commands.js';
import { createProcessTerminal } from './process-terminal.js';
import { isDevChild } from './project/dev-child.js';

const terminal = createProcessTerminal();
process.exitCode = await createProgram(terminal).run(process.argv.slice(2));
// Timers and sockets of a project's code must not keep its node from being replaced.
if (isDevChild()) process.exit();
