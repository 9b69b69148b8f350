package io.github.walpost.spring;

import java.lang.reflect.Method;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.aop.framework.autoproxy.AutoProxyUtils;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.kafka.autoconfigure.KafkaProperties;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.core.MethodIntrospector;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.dao.DataAccessException;
import org.springframework.kafka.core.ConsumerFactory;
import org.springframework.kafka.listener.AbstractMessageListenerContainer;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;
import tools.jackson.databind.json.JsonMapper;

/** The application's consumers. It finds their {@link OutboxListener} methods, and starts and stops them together. */
public class OutboxConsumers implements SmartInitializingSingleton, SmartLifecycle {
    /**
     * A consumer's state.
     *
     * @param partitions the number of partitions that this instance reads
     * @param problem why the consumer has stopped, or which of its partitions and tasks have been blocked for a minute, each with its error
     */
    public record Status(boolean running, int partitions, @Nullable String problem) {}

    private static final Logger LOG = LoggerFactory.getLogger(OutboxConsumers.class);
    private static final boolean MICROMETER = ClassUtils.isPresent("io.micrometer.core.instrument.MeterRegistry", OutboxConsumers.class.getClassLoader());

    private final ConfigurableApplicationContext context;
    private final WalpostProperties properties;
    private final JsonMapper json;
    private final StoredTypes storedTypes;
    private final Map<String, Inbox> inboxes = new TreeMap<>();
    private volatile Map<String, Runner> runners = Map.of();

    OutboxConsumers(ConfigurableApplicationContext context, WalpostProperties properties, JsonMapper json, StoredTypes storedTypes) {
        this.context = context;
        this.properties = properties;
        this.json = json;
        this.storedTypes = storedTypes;
    }

    @Override
    public void afterSingletonsInstantiated() {
        ConfigurableListableBeanFactory beans = context.getBeanFactory();
        properties.consumers().forEach((key, settings) -> {
            String group = settings.group() == null ? key : settings.group();
            Assert.state(inboxes.values().stream().noneMatch(other -> other.sql().name().equals(group)), "Two of walpost.consumers have the group " + group);
            inboxes.put(key, createInbox(key, group, settings));
        });
        for (String name : beans.getBeanNamesForType(Object.class)) {
            Class<?> type = AutoProxyUtils.determineTargetClass(beans, name);
            if (type != null && !ScopedProxyUtils.isScopedTarget(name)) {
                addListeners(name, ClassUtils.getUserClass(type));
            }
        }
        inboxes.forEach((key, inbox) -> Assert.state(!inbox.handlers().isEmpty(), "walpost.consumers." + key + " has no @OutboxListener method"));
        inboxes.values().forEach(storedTypes::add);
    }

    private Inbox createInbox(String key, String group, WalpostProperties.Consumer settings) {
        ConfigurableListableBeanFactory beans = context.getBeanFactory();
        Database database = Database.find(beans, settings.dataSource(), settings.transactionManager());
        List<OutboxInterceptor> interceptors = beans.getBeanProvider(OutboxInterceptor.class).orderedStream().toList();
        String chooser = interceptors.isEmpty() ? database.findTenantChooser() : null;
        Assert.state(chooser == null, chooser + " is asked "
                + "before an @OutboxListener runs, so the consumer " + key + " would write to the default tenant. Add an OutboxInterceptor bean that "
                + "sets the event's tenant. If the listeners need no tenant, one that only proceeds ends this refusal: (event, proceed) -> proceed.run()");
        Assert.state(interceptors.isEmpty() || settings.batch() == 1,
                "An OutboxInterceptor runs around one event's transaction. Remove walpost.consumers." + key + ".batch");
        ConsumerSql sql = new ConsumerSql(database.jdbc(), key, group, settings);
        Transactions transactions = new Transactions(database);
        return new Inbox(sql, transactions, new Handlers(group, beans, database.manager(), json), interceptors, new Tracing(beans),
                MICROMETER ? MicrometerMetrics.create(beans, sql, transactions) : Metrics.NONE, new Failures());
    }

    private void addListeners(String beanName, Class<?> type) {
        MethodIntrospector.MetadataLookup<OutboxListener> lookup = method -> AnnotatedElementUtils.findMergedAnnotation(method, OutboxListener.class);
        for (Map.Entry<Method, OutboxListener> found : MethodIntrospector.selectMethods(type, lookup).entrySet()) {
            for (String key : Handlers.resolve(context.getBeanFactory(), found.getValue().consumer())) {
                inbox(key).handlers().add(context.getBean(beanName), type, found.getKey(), found.getValue());
            }
        }
    }

    /** Returns the consumer with this key, or the only one if the key is empty. */
    Inbox inbox(String key) {
        Assert.state(!inboxes.isEmpty(), "@OutboxListener needs a consumer. Set walpost.consumers.NAME.topics");
        Inbox inbox = key.isEmpty() && inboxes.size() == 1 ? inboxes.values().iterator().next() : inboxes.get(key);
        Assert.state(inbox != null, () -> "The consumer \"" + key + "\" is unknown. Name one of " + inboxes.keySet());
        return inbox;
    }

    Iterable<Inbox> inboxes() {
        return inboxes.values();
    }

    /** Returns the parked events of the consumer with this key in {@code walpost.consumers}. */
    public ParkedEvents parkedEvents(String consumer) {
        Inbox inbox = inbox(consumer);
        return new ParkedEvents(inbox.sql(), inbox.transactions());
    }

    /** Returns each consumer's state, by its key in {@code walpost.consumers}. */
    public Map<String, Status> statuses() {
        Map<String, Status> statuses = new TreeMap<>();
        inboxes.keySet().forEach(key -> statuses.put(key, new Status(false, 0, null)));
        runners.forEach((key, runner) -> statuses.put(key, runner.status()));
        return statuses;
    }

    @Override
    public synchronized void start() {
        if (isRunning()) {
            return;
        }
        inboxes.values().forEach(OutboxConsumers::requireTables);
        Map<String, Runner> created = new HashMap<>();
        inboxes.forEach((key, inbox) -> created.put(key, new Runner(inbox, kafkaProperties(), context)));
        runners = created;
        created.values().forEach(Runner::start);
    }

    /** Fails the start if the consumer's tables are too old, or the wrong ones. During an outage, the consumer checks them later. */
    private static void requireTables(Inbox inbox) {
        try {
            inbox.sql().requireTables();
        } catch (DataAccessException e) {
            LOG.warn("Consumer {} starts without its database: {}", inbox.sql().name(), e.toString());
        }
    }

    /** Returns the settings of the application's consumer factory, which include service connections and SSL bundles. */
    @SuppressWarnings("removal") // Spring Boot 4.0 lacks the successor, KafkaConfigBuilder
    private Map<String, Object> kafkaProperties() {
        ConsumerFactory<?, ?> factory = context.getBeanProvider(ConsumerFactory.class).getIfUnique();
        return factory == null ? context.getBean(KafkaProperties.class).buildConsumerProperties() : factory.getConfigurationProperties();
    }

    @Override
    public synchronized void stop() {
        runners.values().forEach(Runner::beginStop);
        runners.values().forEach(Runner::awaitStop);
        runners = Map.of();
    }

    @Override
    public boolean isRunning() {
        return !runners.isEmpty();
    }

    @Override
    public boolean isAutoStartup() {
        return properties.autoStartup();
    }

    @Override
    public int getPhase() {
        return AbstractMessageListenerContainer.DEFAULT_PHASE;
    }
}
