/** `scalebus/nestjs/microservices`: a node as the transport of NestJS microservices. Only this entry needs `@nestjs/microservices`. */
export { ScalebusClient, type ScalebusClientOptions } from './scalebus-client.ts';
export { ScalebusServer, type ScalebusServerOptions } from './scalebus-server.ts';
