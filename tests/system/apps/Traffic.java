import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.FutureTask;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;

/**
 * A Kafka client for the brokers in its argument. After the input `start`, it creates topics, which
 * makes the controller write to ZooKeeper, and produces numbered records. After `check`, it stops
 * and reads all records. Any error ends the process.
 */
public class Traffic {
    static final TopicPartition RECORDS = new TopicPartition("records", 0);
    static final int RECORDS_PER_TOPIC = 5;
    static volatile boolean stopped;
    static int topics;
    static int records;

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", arguments[0]);
        var input = new BufferedReader(new InputStreamReader(System.in));
        try (var admin = Admin.create(config);
                var producer = new KafkaProducer<>(config, new IntegerSerializer(), new IntegerSerializer())) {
            // A broker registers before the controller knows of it.
            while (admin.describeCluster().nodes().get().size() < 2) {
                Thread.sleep(100);
            }
            admin.createTopics(List.of(new NewTopic(RECORDS.topic(), 1, (short) 2))).all().get();
            System.out.println("ready");
            while ("start".equals(input.readLine())) {
                stopped = false;
                step(admin, producer);
                var task = new FutureTask<Void>(() -> {
                    while (!stopped) {
                        step(admin, producer);
                    }
                    return null;
                });
                new Thread(task).start();
                System.out.println("started");
                input.readLine();
                stopped = true;
                task.get();
                readRecords(config);
                System.out.println("checked " + topics + " topics and " + records + " records");
            }
        }
    }

    static void step(Admin admin, KafkaProducer<Integer, Integer> producer) throws Exception {
        admin.createTopics(List.of(new NewTopic("topic-" + topics, 1, (short) 1))).all().get();
        topics++;
        for (int count = 0; count < RECORDS_PER_TOPIC; count++) {
            producer.send(new ProducerRecord<>(RECORDS.topic(), records)).get();
            records++;
        }
    }

    /** Checks that the partition contains each acknowledged record once, and in order. */
    static void readRecords(Map<String, Object> config) {
        try (var consumer = new KafkaConsumer<>(config, new IntegerDeserializer(), new IntegerDeserializer())) {
            consumer.assign(List.of(RECORDS));
            consumer.seekToBeginning(List.of(RECORDS));
            long end = consumer.endOffsets(List.of(RECORDS)).get(RECORDS);
            if (end != records) {
                throw new AssertionError(records + " records were produced, but there are " + end);
            }
            for (int next = 0; next < records; ) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    if (record.value() != next++) {
                        throw new AssertionError("record " + (next - 1) + " is " + record.value());
                    }
                }
            }
        }
    }
}
