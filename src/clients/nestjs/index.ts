/**
 * `scalebus/nestjs`: a node as a NestJS module. This directory is bundled separately, and may use only what `scalebus`
 * exports.
 */
export { clientToken, InjectClient, InjectNode, nodeToken, Respond, Serve, Subscribe } from './decorators.ts';
export { type ScalebusAsyncOptions, ScalebusModule, type ScalebusModuleOptions } from './scalebus-module.ts';
