package io.github.walpost.spring;

import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.util.stream.Stream;
import org.hibernate.FlushMode;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.SharedSessionContractImplementor;
import org.jspecify.annotations.Nullable;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.ResourceTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/** The JPA side of a transaction manager. It is a class of its own because JPA and Hibernate are optional. */
record Jpa(EntityManagerFactory factory) {
    private static final boolean HIBERNATE = ClassUtils.isPresent("org.hibernate.Session", Jpa.class.getClassLoader());
    private static final StackWalker STACK = StackWalker.getInstance(StackWalker.Option.RETAIN_CLASS_REFERENCE);

    /** Returns the manager's JPA side, or null if it has none. */
    static @Nullable Jpa of(PlatformTransactionManager manager) {
        return manager instanceof ResourceTransactionManager owner && owner.getResourceFactory() instanceof EntityManagerFactory factory
                ? new Jpa(factory) : null;
    }

    boolean hasTenantResolver() {
        EntityManagerFactory provided = factory instanceof EntityManagerFactoryInfo info ? info.getNativeEntityManagerFactory() : factory;
        return HIBERNATE && provided instanceof SessionFactoryImplementor hibernate && hibernate.getCurrentTenantIdentifierResolver() != null;
    }

    /**
     * Reports whether Hibernate has called the caller: as an entity callback, an event listener or an interceptor.
     * Hibernate keeps no such state, and a flush from there would repeat or corrupt its work.
     */
    boolean isInCallback() {
        return STACK.walk(frames -> frames.map(frame -> frame.getDeclaringClass().getName())
                .anyMatch(name -> Stream.of("org.hibernate.event.", "org.hibernate.jpa.event.").anyMatch(name::startsWith)));
    }

    /** Sends the statements that wait in Hibernate's JDBC batch. Hibernate calls {@code @PostUpdate} before it has sent them. */
    void sendBatchedStatements() {
        SharedSessionContractImplementor session = entityManager().unwrap(SharedSessionContractImplementor.class);
        if (!session.isTransactionInProgress()) {
            throw new IllegalTransactionStateException("emit needs an open transaction, and Hibernate has already ended it");
        }
        session.getJdbcCoordinator().executeBatch();
    }

    /** Returns the current transaction's session for a batch, or null if the provider is not Hibernate. */
    @Nullable SharedSession shareSession() {
        return HIBERNATE && entityManager().getDelegate() instanceof SessionImplementor session ? new SharedSession(session) : null;
    }

    /** Reports whether the commit will leave the entities' changes unwritten. */
    boolean isFlushManual() {
        return HIBERNATE && entityManager().getDelegate() instanceof SessionImplementor session && session.getHibernateFlushMode() == FlushMode.MANUAL;
    }

    /** Detaches the current transaction's entities. */
    void clear() {
        entityManager().clear();
    }

    private EntityManager entityManager() {
        return ((EntityManagerHolder) TransactionSynchronizationManager.getResource(factory)).getEntityManager();
    }
}
