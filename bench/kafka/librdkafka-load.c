// A producer and a consumer on librdkafka, in C so that the client takes little of the machine.
//   librdkafka-load create  BROKERS TOPIC PARTITIONS  with three replicas; waits for the cluster
//   librdkafka-load produce BROKERS TOPIC SECONDS EVENTS [SETTING VALUE]...
//     Idempotent, with acks=all; one record if SECONDS is 0. EVENTS is a file of keys and values, or - for 100 bytes.
//     With the setting transactional.id, it commits after every 100,000 records.
//   librdkafka-load consume BROKERS TOPIC RECORDS     in a new group
//   librdkafka-load delete  BROKERS TOPIC
//   librdkafka-load version
// The producer and the consumer print "done RECORDS SECONDS RECEIVED_BYTES", timed from their first record.
#include <librdkafka/rdkafka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { PARTITIONS_MAX = 256, REPLICAS = 3, RETRY_MICROSECONDS = 50000, RECORDS_PER_CLOCK_READ = 1000 };
enum { VALUE_BYTES = 100, UNKEYED_PARTITIONS = 3, RECORDS_MAX = 100000, UNTIMED_RECORDS = 100 };
enum { RECORDS_PER_TRANSACTION = 100000 };

static char reason[512];
static _Atomic long received_bytes;
static struct record {
  char *key, *value;
  size_t key_bytes, value_bytes;
} prepared[RECORDS_MAX];

static void fail(const char *message) {
  fprintf(stderr, "%s\n", message);
  exit(1);
}

static void check(rd_kafka_resp_err_t error) {
  if (error) fail(rd_kafka_err2str(error));
}

static void check_transaction(rd_kafka_error_t *error) {
  if (error) fail(rd_kafka_error_string(error));
}

static double now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

static void report(long records, double began) { printf("done %ld %f %ld\n", records, now() - began, received_bytes); }

static void set(rd_kafka_conf_t *settings, const char *name, const char *value) {
  if (rd_kafka_conf_set(settings, name, value, reason, sizeof reason) != RD_KAFKA_CONF_OK) fail(reason);
}

static rd_kafka_t *open_client(rd_kafka_type_t type, rd_kafka_conf_t *settings) {
  rd_kafka_t *client = rd_kafka_new(type, settings, reason, sizeof reason);
  if (!client) fail(reason);
  return client;
}

static void create(rd_kafka_conf_t *settings, const char *name, int partitions) {
  rd_kafka_t *client = open_client(RD_KAFKA_PRODUCER, settings);
  rd_kafka_queue_t *results = rd_kafka_queue_new(client);
  rd_kafka_NewTopic_t *topic = rd_kafka_NewTopic_new(name, partitions, REPLICAS, reason, sizeof reason);
  for (;;) {
    rd_kafka_CreateTopics(client, &topic, 1, NULL, results);
    rd_kafka_event_t *result = rd_kafka_queue_poll(results, -1);
    check(rd_kafka_event_error(result));
    size_t count;
    rd_kafka_resp_err_t error = rd_kafka_topic_result_error(rd_kafka_CreateTopics_result_topics(result, &count)[0]);
    // Kafka responds with this error until all brokers have registered.
    if (error != RD_KAFKA_RESP_ERR_INVALID_REPLICATION_FACTOR) {
      check(error);
      return;
    }
    usleep(RETRY_MICROSECONDS);
  }
}

static void delete(rd_kafka_conf_t *settings, const char *name) {
  rd_kafka_t *client = open_client(RD_KAFKA_PRODUCER, settings);
  rd_kafka_queue_t *results = rd_kafka_queue_new(client);
  rd_kafka_DeleteTopic_t *topic = rd_kafka_DeleteTopic_new(name);
  rd_kafka_DeleteTopics(client, &topic, 1, NULL, results);
  rd_kafka_event_t *result = rd_kafka_queue_poll(results, -1);
  check(rd_kafka_event_error(result));
  size_t count;
  check(rd_kafka_topic_result_error(rd_kafka_DeleteTopics_result_topics(result, &count)[0]));
}

static void on_delivery(rd_kafka_t *client, const rd_kafka_message_t *message, void *context) { check(message->err); }

// Returns the number of records that it has prepared.
static int prepare(const char *path) {
  if (strcmp(path, "-") == 0) {
    static char value[VALUE_BYTES];
    for (int at = 0; at < VALUE_BYTES; at++) value[at] = rand();
    prepared[0] = (struct record){.value = value, .value_bytes = VALUE_BYTES};
    return 1;
  }
  FILE *file = fopen(path, "r");
  if (!file) fail("cannot open the events");
  int count = 0;
  for (char *key, *value; count < RECORDS_MAX && fscanf(file, "%m[^\t]\t%m[^\n]\n", &key, &value) == 2;)
    prepared[count++] = (struct record){key, value, strlen(key), strlen(value)};
  return count;
}

static void commit_and_begin(rd_kafka_t *client) {
  check_transaction(rd_kafka_commit_transaction(client, -1));
  check_transaction(rd_kafka_begin_transaction(client));
}

static void produce(rd_kafka_conf_t *settings, const char *name, double seconds, const char *path) {
  int count = prepare(path);
  set(settings, "enable.idempotence", "true");
  rd_kafka_conf_set_dr_msg_cb(settings, on_delivery);
  size_t id_bytes = 0;
  rd_kafka_conf_get(settings, "transactional.id", NULL, &id_bytes);
  int is_transactional = id_bytes > 1;
  rd_kafka_t *client = open_client(RD_KAFKA_PRODUCER, settings);
  rd_kafka_topic_t *topic = rd_kafka_topic_new(client, name, NULL);
  if (is_transactional) {
    check_transaction(rd_kafka_init_transactions(client, -1));
    check_transaction(rd_kafka_begin_transaction(client));
  }
  double began = now();
  long sent = 0;
  for (int is_over = 0; !is_over; sent++) {
    struct record next = prepared[sent % count];
    int partition = next.key ? RD_KAFKA_PARTITION_UA : sent % UNKEYED_PARTITIONS;
    while (rd_kafka_produce(topic, partition, 0, next.value, next.value_bytes, next.key, next.key_bytes, NULL) != 0) {
      if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL) check(rd_kafka_last_error());
      rd_kafka_poll(client, 10);
    }
    // The clock starts when every partition has acknowledged a record.
    if (sent == UNTIMED_RECORDS) {
      check(rd_kafka_flush(client, -1));
      began = now();
    }
    is_over = sent % RECORDS_PER_CLOCK_READ == 0 && now() - began >= seconds;
    if (is_transactional && (is_over || (sent + 1) % RECORDS_PER_TRANSACTION == 0)) commit_and_begin(client);
  }
  check(rd_kafka_flush(client, -1));
  report(sent, began);
}

static rd_kafka_resp_err_t on_response(rd_kafka_t *client, int socket, const char *broker, int32_t broker_id, int16_t api,
                                       int16_t version, int32_t id, size_t bytes, int64_t round_trip,
                                       rd_kafka_resp_err_t error, void *context) {
  received_bytes += bytes;
  return RD_KAFKA_RESP_ERR_NO_ERROR;
}

static rd_kafka_resp_err_t on_new(rd_kafka_t *client, const rd_kafka_conf_t *settings, void *context, char *error,
                                  size_t error_bytes) {
  return rd_kafka_interceptor_add_on_response_received(client, "bytes", on_response, NULL);
}

static void consume(rd_kafka_conf_t *settings, const char *name, long records) {
  char group[300];
  snprintf(group, sizeof group, "%s-%d", name, getpid());
  set(settings, "group.id", group);
  set(settings, "auto.offset.reset", "earliest");
  // With a full queue, librdkafka stops fetching for a second, which would hide the speed of the brokers.
  set(settings, "queued.min.messages", "10000000");
  set(settings, "queued.max.messages.kbytes", "2000000");
  check(rd_kafka_conf_interceptor_add_on_new(settings, "bytes", on_new, NULL));
  rd_kafka_t *client = open_client(RD_KAFKA_CONSUMER, settings);
  rd_kafka_topic_partition_list_t *topics = rd_kafka_topic_partition_list_new(1);
  rd_kafka_topic_partition_list_add(topics, name, RD_KAFKA_PARTITION_UA);
  check(rd_kafka_subscribe(client, topics));
  int64_t next[PARTITIONS_MAX] = {0};
  double began = 0;
  for (long received = 0; received < records;) {
    rd_kafka_message_t *message = rd_kafka_consumer_poll(client, 1000);
    if (!message) continue;
    check(message->err);
    int is_whole = message->key ? ((char *)message->payload)[message->len - 1] == '}' : message->len == VALUE_BYTES;
    if (message->offset != next[message->partition]++ || !is_whole) fail("a record is wrong");
    if (received++ == 0) began = now();
    rd_kafka_message_destroy(message);
  }
  report(records, began);
}

int main(int count, char **args) {
  if (strcmp(args[1], "version") == 0) return puts(rd_kafka_version_str()) == EOF;
  rd_kafka_conf_t *settings = rd_kafka_conf_new();
  set(settings, "bootstrap.servers", args[2]);
  for (int at = 6; at + 1 < count; at += 2) set(settings, args[at], args[at + 1]);
  if (strcmp(args[1], "create") == 0) create(settings, args[3], atoi(args[4]));
  else if (strcmp(args[1], "delete") == 0) delete(settings, args[3]);
  else if (strcmp(args[1], "produce") == 0) produce(settings, args[3], atof(args[4]), args[5]);
  else consume(settings, args[3], atol(args[4]));
  // The client's threads are still running, so the exit handlers of its libraries must not.
  fflush(stdout);
  _exit(0);
}
