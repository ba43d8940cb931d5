# Installs piko_agent_packages from the release folder, unless the machine has that version or a newer one. Both roles use it.
- name: Compare the release with the installed packages
  ansible.builtin.shell: |
    architecture=$(dpkg --print-architecture)
    for package in {{ piko_agent_packages | join(' ') }}; do
        newest=
        for file in {{ query('fileglob', piko_release ~ '/piko-*.deb') | map('basename') | map('quote') | join(' ') }}; do
            version=${file#"$package"_}
            version=${version%_"$architecture".deb}
            [ "$file" = "${package}_${version}_$architecture.deb" ] && dpkg --compare-versions "$version" gt "$newest" && newest=$version
        done
        [ -n "$newest" ] || { echo {{ piko_release | quote }} "has no $package for $architecture; check piko_release" >&2; exit 1; }
        state=$(dpkg-query --show --showformat '${db:Status-Status} ${Version}' "$package" 2>/dev/null)
        [ "${state% *}" = installed ] && dpkg --compare-versions "${state#* }" ge "$newest" || echo "${package}_${newest}_$architecture.deb"
    done
  check_mode: false
  changed_when: false
  register: piko_agent_newer

- name: Copy the newer packages
  ansible.builtin.copy:
    src: "{{ piko_release }}/{{ item }}"
    dest: /var/cache/{{ item }}
    mode: "0644"
  loop: "{{ piko_agent_newer.stdout_lines }}"

# The apt module would need python3-apt, and would leave out the recommended ca-certificates.
- name: Install the newer packages
  ansible.builtin.shell: |
    set -- {{ piko_agent_newer.stdout_lines | map('quote') | map('regex_replace', '^', '/var/cache/') | join(' ') }}
    install="apt-get install --yes -o DPkg::Lock::Timeout=120 -o Dpkg::Options::=--force-confold"
    { $install "$@" || { apt-get update && $install "$@"; }; } && rm "$@"
  environment: {DEBIAN_FRONTEND: noninteractive}
  when: piko_agent_newer.stdout != ''
  changed_when: true
