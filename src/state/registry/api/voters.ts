export type { VoterStatus } from '../machine/answers.js';
export type { NodeRegistry, Voters } from '../node-registry.js';
