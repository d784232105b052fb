/**
 * A NestJS microservice and its client. For each number in its input, the client emits an event and sends a request.
 * The argument is a module with the options of the transport. Decorators are called, so that it needs no compiler.
 */
require('reflect-metadata');
const { createInterface } = require('node:readline');
const { Controller, Module } = require('@nestjs/common');
const { NestFactory } = require('@nestjs/core');
const { ClientProxyFactory, EventPattern, MessagePattern, Transport } = require('@nestjs/microservices');
const { lastValueFrom } = require('rxjs');

class Shop {
  ordered({ id }) {
    console.log(`event ${id}`);
  }

  price({ id }) {
    return { price: id * 3 };
  }
}
const decorate = (method, decorator) =>
  decorator(Shop.prototype, method, Object.getOwnPropertyDescriptor(Shop.prototype, method));
decorate('ordered', EventPattern('shop.ordered'));
decorate('price', MessagePattern('shop.price'));
Controller()(Shop);

class App {}
Module({ controllers: [Shop] })(App);

async function main() {
  const transport = { transport: Transport.KAFKA, options: require(process.argv[2]) };
  const service = await NestFactory.createMicroservice(App, { ...transport, logger: ['error'] });
  await service.listen();
  const client = ClientProxyFactory.create(transport);
  client.subscribeToResponseOf('shop.price');
  await client.connect();
  for await (const line of createInterface(process.stdin)) {
    const id = Number(line);
    await lastValueFrom(client.emit('shop.ordered', { id }));
    const { price } = await lastValueFrom(client.send('shop.price', { id }));
    console.log(`reply ${id} ${price}`);
  }
  await Promise.all([client.close(), service.close()]);
}

main();
