package io.github.walpost.spring;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerConfig;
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
    private final ScheduledExecutorService timers;
    private final CountDownLatch stopping = new CountDownLatch(1);
    private final Semaphore stopped = new Semaphore(0);
    private int started;
    private final AtomicReference<@Nullable String> fault = new AtomicReference<>();

    Runner(Inbox inbox, Map<String, Object> kafkaProperties, ApplicationEventPublisher application) {
        this.inbox = inbox;
        this.name = inbox.sql().name();
        this.settings = inbox.sql().settings();
        this.application = application;
        this.timers = Executors.newScheduledThreadPool(2, new CustomizableThreadFactory("walpost-" + name + "-timer-"));
        Map<String, Object> config = new HashMap<>(kafkaProperties);
        config.putAll(settings.kafka());
        config.put(ConsumerConfig.GROUP_ID_CONFIG, name);
        config.put(ConsumerConfig.ENABLE_AUTO_COMMIT_CONFIG, false);
        config.put(ConsumerConfig.AUTO_OFFSET_RESET_CONFIG, "earliest");
        config.put(ConsumerConfig.ALLOW_AUTO_CREATE_TOPICS_CONFIG, false);
        config.put(ConsumerConfig.KEY_DESERIALIZER_CLASS_CONFIG, ByteArrayDeserializer.class);
        config.put(ConsumerConfig.VALUE_DESERIALIZER_CLASS_CONFIG, ByteArrayDeserializer.class);
        for (int i = 0; i < settings.concurrency(); i++) {
            readers.add(new Reader(this, inbox));
            containers.add(createContainer(new DefaultKafkaConsumerFactory<>(config), readers.get(i), i));
        }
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
                reader.backOff("poll Kafka", e);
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
        schedule("retry parked events", RETRY_INTERVAL, () -> {
            while (!isStopping() && inbox.retry()) {
                LOG.debug("Consumer {} retried an aggregate's parked events", name);
            }
        });
        if (settings.sweepKeep() != null && !settings.sweepInterval().isZero()) {
            schedule("sweep its tables", settings.sweepInterval(), inbox.sql()::sweep);
        }
    }

    /** Repeats a task. The first run comes early, so that a service that restarts often sweeps too. */
    private void schedule(String what, Duration interval, Runnable task) {
        timers.scheduleWithFixedDelay(() -> {
            try {
                if (!isStopping()) {
                    task.run();
                }
            } catch (RuntimeException | Error e) { // the executor would silently cancel the task
                LOG.warn("Consumer {} could not {}, and will try again: {}", name, what, e.toString());
            }
        }, Math.min(interval.toMillis(), RETRY_INTERVAL.toMillis()), interval.toMillis(), TimeUnit.MILLISECONDS);
    }

    /** Stops the consumer at a fault. The event has its own thread, so that its listener may close the application. */
    void stopAt(Fault cause) {
        if (fault.compareAndSet(null, cause.getMessage())) {
            stopping.countDown();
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
        timers.shutdown();
        long deadline = System.nanoTime() + STOP_TIMEOUT.toNanos();
        try {
            if (!stopped.tryAcquire(started, STOP_TIMEOUT.toNanos(), TimeUnit.NANOSECONDS)
                    || !timers.awaitTermination(deadline - System.nanoTime(), TimeUnit.NANOSECONDS)) {
                LOG.warn("Consumer {} is still busy after {} seconds. Unfinished work is repeated after the next start", name, STOP_TIMEOUT.toSeconds());
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    boolean isStopping() {
        return stopping.getCount() == 0;
    }

    /** Waits for a second, or until the consumer stops. */
    void pause() {
        try {
            stopping.await(1, TimeUnit.SECONDS);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    OutboxConsumers.Status status() {
        if (isStopping()) {
            return new OutboxConsumers.Status(false, 0, fault.get());
        }
        String problem = readers.stream().flatMap(reader -> reader.problem().stream()).findFirst().orElse(null);
        return new OutboxConsumers.Status(true, readers.stream().mapToInt(Reader::partitions).sum(), problem);
    }
}
