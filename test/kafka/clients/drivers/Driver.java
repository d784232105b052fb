import java.io.*;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.CompletableFuture;
import javax.security.auth.callback.*;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.*;
import org.apache.kafka.common.serialization.*;

/** The driver of Kafka's own client: see ../drivers.ts. */
public class Driver {
  static final Properties settings = new Properties();
  static final BufferedReader input = new BufferedReader(new InputStreamReader(System.in));

  public static void main(String[] args) throws Exception {
    Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
    settings.load(new StringReader(String.join("\n", Arrays.copyOfRange(args, 2, args.length))));
    if (settings.containsKey("sasl.mechanism")) translateLogin();
    switch (args[0]) {
      case "produce" -> produce(args[1]);
      case "consume" -> consume(args[1]);
      default -> manage(args[0], args[1]);
    }
  }

  static void fail(Throwable error) {
    error.printStackTrace();
    Runtime.getRuntime().halt(1);
  }

  static void translateLogin() {
    String module = switch (settings.getProperty("sasl.mechanism")) {
      case "PLAIN" -> "plain.PlainLoginModule";
      case "OAUTHBEARER" -> "oauthbearer.OAuthBearerLoginModule";
      default -> "scram.ScramLoginModule";
    };
    String options = "";
    if (settings.containsKey("token.file")) {
      settings.put("sasl.login.callback.handler.class", TokenHandler.class);
    } else {
      for (var name : List.of("username", "password")) {
        options += " %s=\"%s\"".formatted(name, settings.get("sasl." + name));
      }
    }
    settings.put("sasl.jaas.config", "org.apache.kafka.common.security.%s required %s;".formatted(module, options));
    settings.put("ssl.truststore.type", "PEM");
    settings.put("ssl.truststore.location", settings.get("ssl.ca.location"));
  }

  static void produce(String topic) {
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
      if (settings.containsKey("transactional.id")) producer.initTransactions();
      input.lines().map(line -> line.split(" ")).forEach(words ->
        producer.send(new ProducerRecord<>(topic, words[0], words[1]), (metadata, error) -> {
          if (error != null) fail(error);
          System.out.println("acked " + words[0]);
        }));
    }
  }

  static void consume(String topic) {
    settings.put("auto.offset.reset", "earliest");
    var endOfInput = CompletableFuture.supplyAsync(() -> input.lines().count());
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      var listener = new ConsumerRebalanceListener() {
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) { report("assigned", partitions); }
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) { report("revoked", partitions); }
      };
      if (topic.startsWith("^")) consumer.subscribe(new SubscriptionPattern(topic), listener);
      else consumer.subscribe(List.of(topic), listener);
      while (!endOfInput.isDone()) {
        for (var each : consumer.poll(Duration.ofMillis(100))) {
          System.out.println("record %d %d %s %s".formatted(each.partition(), each.offset(), each.key(), each.value()));
        }
      }
    }
  }

  static void report(String event, Collection<TopicPartition> partitions) {
    System.out.println(event + " " + String.join(",", partitions.stream().map(each -> "" + each.partition()).toList()));
  }

  static void manage(String command, String topic) throws Exception {
    try (var admin = Admin.create(settings)) {
      switch (command) {
        case "create" -> {
          var spec = new NewTopic(topic, Optional.of(3), Optional.empty()).configs(Map.of("retention.ms", "3600000"));
          admin.createTopics(List.of(spec)).all().get();
        }
        case "delete" -> admin.deleteTopics(List.of(topic)).all().get();
        default -> {
          var description = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic);
          System.out.println("partitions " + description.partitions().size());
        }
      }
    }
  }

  record FileToken(String principalName, Set<String> scope, Long startTimeMs, long lifetimeMs)
      implements OAuthBearerToken {
    public String value() {
      try {
        return Files.readString(Path.of(settings.getProperty("token.file")));
      } catch (IOException error) {
        throw new UncheckedIOException(error);
      }
    }
  }

  public static class TokenHandler implements AuthenticateCallbackHandler {
    public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
      for (var callback : callbacks) {
        if (!(callback instanceof OAuthBearerTokenCallback request)) throw new UnsupportedCallbackException(callback);
        long now = System.currentTimeMillis();
        request.token(new FileToken("driver", Set.of(), now, now + Duration.ofDays(1).toMillis()));
      }
    }

    public void configure(Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> entries) {}

    public void close() {}
  }
}
