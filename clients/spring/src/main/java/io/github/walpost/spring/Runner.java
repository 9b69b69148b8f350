package io.github.walpost.spring;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.ListOffsetsOptions;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerConfig;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.kafka.core.ConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.event.ConsumerStoppedEvent;
import org.springframework.kafka.event.ListenerContainerIdleEvent;
import org.springframework.kafka.listener.CommonErrorHandler;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.KafkaMessageListenerContainer;
import org.springframework.kafka.listener.MessageListenerContainer;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;

/** One run of a consumer: its Kafka containers and its timers, none of which is a bean. */
final class Runner {
    private static final Logger LOG = LoggerFactory.getLogger(Runner.class);
    private static final Duration RETRY_INTERVAL = Duration.ofSeconds(5);
    private static final Duration STOP_TIMEOUT = Duration.ofSeconds(20);

    private final Inbox inbox;
    private final String name;
    private final WalpostProperties.Consumer settings;
    private final ApplicationEventPublisher application;
    private final List<Reader> readers = new ArrayList<>();
    private final List<MessageListenerContainer> containers = new ArrayList<>();
    /** Asks Kafka about offsets and topics. A reading client's request would wait for its pending fetch. */
    private final KafkaAdmin admin;
    private final ScheduledExecutorService retryTimer;
    private final ScheduledExecutorService sweepTimer;
    private final Blockage retrying = new Blockage("retrying parked events");
    private final Blockage faulted = new Blockage("the consumer");
    private final AtomicBoolean opened = new AtomicBoolean();
    /** Whether the failed events are still to be made due for this start. */
    private volatile boolean failedAreWaiting;
    private final CountDownLatch stopping = new CountDownLatch(1);
    private final Semaphore stopped = new Semaphore(0);
    private int started;
    private final AtomicReference<@Nullable String> fault = new AtomicReference<>();

    Runner(Inbox inbox, Map<String, Object> kafkaProperties, ApplicationEventPublisher application) {
        this.inbox = inbox;
        this.name = inbox.sql().name();
        this.settings = inbox.sql().settings();
        this.application = application;
        this.retryTimer = Executors.newSingleThreadScheduledExecutor(new CustomizableThreadFactory("walpost-" + name + "-retry-"));
        this.sweepTimer = Executors.newSingleThreadScheduledExecutor(new CustomizableThreadFactory("walpost-" + name + "-sweep-"));
        Map<String, Object> config = new HashMap<>(kafkaProperties);
        config.putAll(settings.kafka());
        config.putIfAbsent(ConsumerConfig.MAX_POLL_RECORDS_CONFIG, Math.max(settings.batch(), ConsumerConfig.DEFAULT_MAX_POLL_RECORDS));
        config.put(ConsumerConfig.GROUP_ID_CONFIG, name);
        config.put(ConsumerConfig.ENABLE_AUTO_COMMIT_CONFIG, false);
        config.put(ConsumerConfig.AUTO_OFFSET_RESET_CONFIG, "earliest");
        config.put(ConsumerConfig.ALLOW_AUTO_CREATE_TOPICS_CONFIG, false);
        config.put(ConsumerConfig.KEY_DESERIALIZER_CLASS_CONFIG, ByteArrayDeserializer.class);
        config.put(ConsumerConfig.VALUE_DESERIALIZER_CLASS_CONFIG, ByteArrayDeserializer.class);
        ConsumerFactory<byte[], byte[]> factory = new DefaultKafkaConsumerFactory<>(config);
        inbox.metrics().instrument(factory);
        for (int i = 0; i < settings.concurrency(); i++) {
            readers.add(new Reader(this, inbox));
            containers.add(createContainer(factory, readers.get(i), i));
        }
        this.admin = new KafkaAdmin(config, "walpost-" + name + "-admin");
    }

    private MessageListenerContainer createContainer(ConsumerFactory<byte[], byte[]> factory, Reader reader, int number) {
        ContainerProperties properties = new ContainerProperties(settings.topics().toArray(String[]::new));
        properties.setClientId("walpost-" + name);
        properties.setMessageListener(reader);
        properties.setConsumerRebalanceListener(reader);
        // Only the reader commits, because a commit without its mark counts as an operator's reset.
        properties.setAckMode(ContainerProperties.AckMode.MANUAL);
        properties.setAssignmentCommitOption(ContainerProperties.AssignmentCommitOption.NEVER);
        properties.setAuthExceptionRetryInterval(RETRY_INTERVAL); // by default, one ACL denial stops the container
        properties.setPollTimeout(1000);
        properties.setIdleEventInterval(500L);
        KafkaMessageListenerContainer<byte[], byte[]> container = new KafkaMessageListenerContainer<>(factory, properties);
        container.setBeanName("walpost-" + name + "-" + number);
        container.setClientIdSuffix("-" + number);
        container.setApplicationEventPublisher(event -> onContainerEvent(reader, event));
        container.setCommonErrorHandler(new CommonErrorHandler() {
            @Override
            public void handleOtherException(Exception e, Consumer<?, ?> kafka, MessageListenerContainer source, boolean batch) {
                reader.onPollFailure(e);
            }
        });
        return container;
    }

    private void onContainerEvent(Reader reader, Object event) {
        if (event instanceof ListenerContainerIdleEvent idle) {
            reader.onMessage(List.of(), idle.getConsumer());
        } else if (event instanceof ConsumerStoppedEvent end) {
            stopped.release();
            if (!isStopping()) {
                stopAt(new Fault("Spring Kafka stopped the container for the reason " + end.getReason() + ". See the preceding log", null));
            }
        }
    }

    synchronized void start() {
        for (MessageListenerContainer container : containers) {
            container.start();
            started++;
        }
        schedule(retryTimer, RETRY_INTERVAL, this::retry);
        if (settings.sweepKeep() != null && !settings.sweepInterval().isZero()) {
            schedule(sweepTimer, settings.sweepInterval(), this::sweep);
        }
        inbox.metrics().watch(this, admin);
    }

    /** Repeats a task. The first run comes early, so that a service that restarts often sweeps too. */
    private static void schedule(ScheduledExecutorService timer, Duration interval, Runnable task) {
        timer.scheduleWithFixedDelay(task, Math.min(interval.toMillis(), RETRY_INTERVAL.toMillis()), interval.toMillis(), TimeUnit.MILLISECONDS);
    }

    /** Makes the failed events due at the first call, so that a deployed fix does not wait for their next attempt. */
    void retryFailedEventsOnce() {
        if (opened.compareAndSet(false, true)) {
            failedAreWaiting = true;
            retryTimer.execute(this::retry);
        }
    }

    /** Applies the parked events that are due. */
    private void retry() {
        try {
            UUID due = null;
            for (boolean more = true; more && !isStopping(); ) {
                retrying.begin();
                if (failedAreWaiting) {
                    inbox.transactions().inPlain(() -> inbox.sql().retryEvents(null));
                    failedAreWaiting = false;
                }
                ConsumerSql.Row row = inbox.retry(due);
                retrying.end();
                more = row.message() != null || due != null;
                due = row.due();
            }
        } catch (RuntimeException | Error e) { // the executor would silently cancel the task
            retrying.fail(Fault.describe(e));
            LOG.warn("Consumer {} could not retry parked events, and will try again: {}", name, e instanceof Fault ? e.getMessage() : Fault.describe(e));
        }
    }

    private void sweep() {
        try {
            if (!isStopping()) {
                inbox.sql().sweep();
            }
        } catch (RuntimeException | Error e) {
            LOG.warn("Consumer {} could not sweep its tables, and will try again: {}", name, Fault.describe(e));
        }
    }

    /** Stops the consumer at a fault. The event has its own thread, so that its listener may close the application. */
    void stopAt(Fault cause) {
        if (fault.compareAndSet(null, cause.getMessage())) {
            stopping.countDown();
            faulted.begin();
            LOG.error("Consumer {} has stopped: {}", name, cause.getMessage());
            new Thread(() -> {
                beginStop();
                application.publishEvent(new OutboxConsumerStoppedEvent(name, cause.getMessage()));
            }, "walpost-" + name + "-stop").start();
        }
    }

    /** Lets the running handlers finish, and starts no others. */
    synchronized void beginStop() {
        stopping.countDown();
        containers.forEach(container -> container.stop(() -> {}));
    }

    void awaitStop() {
        inbox.metrics().unwatch();
        retryTimer.shutdown();
        sweepTimer.shutdown();
        long deadline = System.nanoTime() + STOP_TIMEOUT.toNanos();
        try {
            if (!stopped.tryAcquire(started, STOP_TIMEOUT.toNanos(), TimeUnit.NANOSECONDS)
                    || !retryTimer.awaitTermination(deadline - System.nanoTime(), TimeUnit.NANOSECONDS)
                    || !sweepTimer.awaitTermination(deadline - System.nanoTime(), TimeUnit.NANOSECONDS)) {
                LOG.warn("Consumer {} is still busy after {} seconds. Unfinished work is repeated after the next start", name, STOP_TIMEOUT.toSeconds());
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        } finally {
            admin.close();
        }
    }

    /** Returns the offset of the oldest record that a partition still has. */
    long queryEarliestOffset(TopicPartition partition, Duration timeout) {
        ListOffsetsOptions options = new ListOffsetsOptions().timeoutMs((int) timeout.toMillis());
        return admin.ask(client -> client.listOffsets(Map.of(partition, OffsetSpec.earliest()), options).partitionResult(partition)).offset();
    }

    boolean isStopping() {
        return stopping.getCount() == 0;
    }

    /** Waits for a second, or until the consumer stops. */
    void pause() {
        try {
            stopping.await(1, TimeUnit.SECONDS);
        } catch (InterruptedException e) {
            // The status stays cleared, or each poll would fail at once. A stop does not interrupt.
        }
    }

    OutboxConsumers.Status status() {
        if (isStopping()) {
            return new OutboxConsumers.Status(false, 0, fault.get());
        }
        String problems = blockages().flatMap(blockage -> blockage.problem().stream()).sorted().collect(Collectors.joining("; "));
        int partitions = readers.stream().mapToInt(reader -> reader.positions().size()).sum();
        return new OutboxConsumers.Status(true, partitions, problems.isEmpty() ? null : problems);
    }

    /** Returns the longest time for which any of the consumer's work has been running, failing or stopped by a fault. */
    Duration blockedFor() {
        return blockages().map(Blockage::duration).max(Duration::compareTo).orElseThrow();
    }

    private Stream<Blockage> blockages() {
        return Stream.concat(readers.stream().flatMap(Reader::blockages), Stream.of(retrying, faulted));
    }

    /** Returns the offset from which each assigned partition's lag counts. */
    Map<TopicPartition, Long> unread() {
        Map<TopicPartition, Long> offsets = new HashMap<>();
        readers.forEach(reader -> offsets.putAll(reader.unread()));
        return offsets;
    }
}
