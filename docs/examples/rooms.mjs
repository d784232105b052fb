/** Chat rooms with Socket.IO, on any number of processes. A client that loses its server goes on with another one. */
import { createServer } from 'node:http';
import { connect } from 'logdrive/client';
import { Server } from 'socket.io';
import { createAdapter } from './socketio-adapter.mjs';

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
const http = createServer();
const io = new Server(http, { adapter: await createAdapter(client), connectionStateRecovery: {} });

io.on('connection', (socket) => {
  // After a recovery the socket is in its rooms, and has got what it missed.
  if (!socket.recovered) socket.emit('welcome');
  socket.on('enter', async (room, done) => {
    try {
      // It resolves once the room is stored, so that the next server knows it too.
      await socket.join(room);
      done();
    } catch (error) {
      done({ error: error.message });
    }
  });
  socket.on('say', (room, text) => io.to(room).emit('said', room, text));
});

http.listen(process.env.PORT ?? 8080, 'localhost', () => console.log(`http://localhost:${http.address().port}`));
process.once('SIGINT', async () => {
  await io.close();
  await client.drain();
});
