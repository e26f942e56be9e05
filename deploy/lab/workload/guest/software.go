package guest

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// This file keeps the lab's VM busy with gcc or PostgreSQL, for benchmarks of checkpoints. Both are
// entries of Works in work.go, and call round after each piece of work.

// compiling runs gcc on a C library of 1,900 lines.
func compiling(round func()) {
	const library = "#define STB_DS_IMPLEMENTATION\n#include <stb/stb_ds.h>\n"
	fmt.Println("colod-guest: gcc:", compile("/tmp/gcc", library, round))
}

// compile compiles a C source in dir, which it makes, until that fails.
func compile(dir, source string, round func()) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "source.c"), []byte(source), 0o644); err != nil {
		return err
	}
	for {
		cmd := exec.Command("/usr/bin/gcc", "-O2", "-c", "source.c")
		cmd.Dir = dir
		cmd.Env = []string{"PATH=/usr/bin:/bin", "TMPDIR=" + dir}
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		round()
	}
}

// transacting runs pgbench on PostgreSQL, with a database in memory.
func transacting(round func()) {
	const dir = "/tmp/postgresql"
	err := os.MkdirAll(dir, 0o755)
	if err == nil {
		err = unix.Mount("tmpfs", dir, "tmpfs", 0, "mode=0700,uid=65534,gid=65534")
	}
	if err == nil {
		nobody := &syscall.Credential{Uid: 65534, Gid: 65534} // PostgreSQL refuses to run as root
		err = pgbench(dir, "/usr/lib/postgresql/*/bin", nobody, round)
	}
	fmt.Println("colod-guest: PostgreSQL:", err)
}

// pgbench makes a database in dir, and has four clients change it until that fails. It calls round
// for each second in which they did. programs is a glob pattern for the directory of PostgreSQL's
// programs.
func pgbench(dir, programs string, user *syscall.Credential, round func()) error {
	found, err := filepath.Glob(programs)
	if err != nil || len(found) == 0 {
		return fmt.Errorf("there is no %s", programs)
	}
	command := func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(found[0], name), args...)
		cmd.Dir = dir
		cmd.Env = []string{"PATH=/usr/bin:/bin", "HOME=" + dir, "PGDATA=" + filepath.Join(dir, "data"), "PGHOST=" + dir, "PGUSER=postgres"}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: user}
		return cmd
	}
	for _, cmd := range []*exec.Cmd{
		command("initdb", "--username=postgres", "--auth=trust", "--no-locale", "--no-sync"),
		command("pg_ctl", "start", "--timeout=600", "--log="+filepath.Join(dir, "log"), "--options=-k "+dir+" -c listen_addresses="),
		command("pgbench", "--initialize", "--quiet", "--scale=2"),
	} {
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err, out)
		}
	}
	cmd := command("pgbench", "--client=4", "--time=1000000000", "--progress=1")
	said, err := cmd.StderrPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	var last string
	for lines := bufio.NewScanner(said); lines.Scan(); {
		last = lines.Text()
		if strings.HasPrefix(last, "progress: ") && !strings.Contains(last, " 0.0 tps") {
			round()
		}
	}
	return fmt.Errorf("pgbench ended: %v: %s", cmd.Wait(), last)
}
