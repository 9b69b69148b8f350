package io.github.walpost.spring;

import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.hibernate.engine.spi.LoadQueryInfluencers;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.internal.FilterImpl;
import org.hibernate.resource.transaction.internal.SynchronizationRegistryStandardImpl;
import org.springframework.util.Assert;

/** The Hibernate session of a batch, which each listener must find as a new session would be. */
final class SharedSession {
    private final SessionImplementor session;
    private final LoadQueryInfluencers influencers;
    private final Set<String> initialFilters;
    private final List<Object> initialSettings;
    private final int initialCallbacks;

    SharedSession(SessionImplementor session) {
        this.session = session;
        this.influencers = session.getLoadQueryInfluencers();
        this.initialFilters = Set.copyOf(influencers.getEnabledFilterNames());
        this.initialSettings = readSettings();
        this.initialCallbacks = countCallbacks();
    }

    /** Disables the filters that a listener has enabled. It fails if the listener has left anything else in the session, apart from entities. */
    void reset() {
        Assert.state(!session.getTransactionCompletionCallbacksImplementor().hasBeforeCompletionCallbacks() && countCallbacks() == initialCallbacks,
                "Hibernate has work for the commit, as after an optimistic lock mode or with Envers");
        List.copyOf(influencers.getEnabledFilterNames()).stream().filter(name -> !initialFilters.contains(name)).forEach(session::disableFilter);
        Assert.state(readSettings().equals(initialSettings), "A listener has changed a setting of Hibernate's session, such as its flush mode");
    }

    private List<Object> readSettings() {
        Map<String, Map<String, ?>> filters = new HashMap<>();
        for (String name : influencers.getEnabledFilterNames()) {
            filters.put(name, new HashMap<>(((FilterImpl) influencers.getEnabledFilter(name)).getParameters()));
        }
        return Arrays.asList(filters, Set.copyOf(influencers.getEnabledFetchProfileNames()), session.getHibernateFlushMode(), session.getCacheMode(),
                session.isDefaultReadOnly(), new HashMap<>(session.getProperties()));
    }

    private int countCallbacks() {
        return ((SynchronizationRegistryStandardImpl) session.getTransactionCoordinator().getLocalSynchronizations()).getNumberOfRegisteredSynchronizations();
    }
}
