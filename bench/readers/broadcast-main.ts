/** A bare broadcast with `ws`: each message on /publish goes to every other socket. The argument is the port. */
import { type WebSocket, WebSocketServer } from 'ws';

const readers = new Set<WebSocket>();
new WebSocketServer({ host: '127.0.0.1', port: Number(process.argv[2]) }).on('connection', (socket, { url }) => {
  if (url === '/publish') {
    socket.on('message', (record) => {
      for (const reader of readers) reader.send(record);
    });
  } else {
    readers.add(socket);
    socket.on('close', () => readers.delete(socket));
  }
});
